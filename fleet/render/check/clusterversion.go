package check

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/internal/skew"
	"github.com/atollhq/atoll/fleet/render/manifest"
	"github.com/atollhq/atoll/fleet/render/schema"
	"github.com/atollhq/atoll/internal/contract/confirm"
)

// clusterVersionProblems checks the annotation, which is easily forgotten when the version is raised.
func (c *Commit) clusterVersionProblems(o *Object, filled wire.Manifest, g Guesses) []schema.Problem {
	t, ok := skew.TargetOf(filled)
	if !ok {
		return nil
	}
	p := schema.Problem{Path: []string{"metadata", "annotations", skew.Annotation}}
	stated, known := skew.MinorOf(t.Kubernetes), c.KubernetesOf[t.Atoll]
	p.Try = `set it to the minor version of k8s.io/kubernetes in that binary's "atoll version", such as "1.37"`
	if known != 0 {
		p.Try = fmt.Sprintf("set it to %q", known)
	}
	switch {
	case g.At(p):
		return nil
	case t.Kubernetes == "":
		c.warnOf(o.Locate(p.Path, "is missing, and the hub needs it to keep sites from skipping a Kubernetes minor version", p.Try))
		return nil
	case stated == 0:
		p.Text = fmt.Sprintf("%q is not a Kubernetes version", t.Kubernetes)
	case known != 0 && known != stated:
		p.Text = fmt.Sprintf("is %s, but atoll %s has Kubernetes %s", stated, t.Atoll, known)
	case known == 0 && stated > skew.Own()+1:
		c.warnOf(o.Locate(p.Path, fmt.Sprintf("is %s, far ahead of this atoll's %s", stated, skew.Own()), p.Try))
		return nil
	default:
		return nil
	}
	return []schema.Problem{p}
}

// confirmationProblems checks a ClusterVersion's trial period, after which a site cannot go back.
func (c *Commit) confirmationProblems(o *Object, filled wire.Manifest, g Guesses) []schema.Problem {
	var annotations map[string]string
	if _, ok := skew.TargetOf(filled); !ok || !manifest.Convert(o.metadata()["annotations"], &annotations) {
		return nil
	}
	for _, key := range slices.Sorted(maps.Keys(annotations)) {
		if strings.HasPrefix(key, "atoll.dev/") && key != skew.Annotation && key != confirm.Annotation {
			c.warnOf(o.Locate([]string{"metadata", "annotations", key}, "has no effect",
				"write "+skew.Annotation+" or "+confirm.Annotation))
		}
	}
	p := schema.Problem{Path: []string{"metadata", "annotations", confirm.Annotation}}
	if _, err := confirm.Period(manifest.Text(filled, p.Path...)); err != nil && !g.At(p) {
		p.Text = err.Error()
		return []schema.Problem{p}
	}
	return nil
}
