package render

import (
	"strconv"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/render/schema"
	"github.com/atollhq/atoll/pkg/kube/dryrun"
)

// podSpecs are where the kinds that run pods have what a pod is.
var podSpecs = [][]string{{"spec"}, {"spec", "template", "spec"}, {"spec", "jobTemplate", "spec", "template", "spec"}}

// warnOfPulls tells of containers that ask the registry at each start, even for an image that is there.
func (w *work) warnOfPulls(o *object, filled map[string]any, g guesses) {
	for _, spec := range podSpecs {
		for _, list := range []string{"initContainers", "containers"} {
			at := append(spec[:len(spec):len(spec)], list)
			containers, _ := dryrun.At(filled, at).([]any)
			for i := range containers {
				container := append(at[:len(at):len(at)], strconv.Itoa(i))
				image := append(container[:len(container):len(container)], "image")
				use := wire.ImageUse{Reference: textAt(filled, image...), PullPolicy: textAt(containers[i], "imagePullPolicy")}
				if (use.Reference != "" || use.PullPolicy != "") && use.AlwaysPulls() && !g.at(schema.Problem{Path: image}) {
					w.warn(pullWarning(o, image))
				}
			}
		}
	}
}

func pullWarning(o *object, image []string) string {
	name := textAt(dryrun.At(o.data, image[:len(image)-1]), "name")
	return o.finding(image, "the container "+name+" asks its registry at each start, and on a site below capability level 3 "+
		"does not start while the uplink is down: use a fixed tag and imagePullPolicy IfNotPresent", "").String()
}
