package check

import (
	"cmp"

	"github.com/atollhq/atoll/fleet/render/manifest"
	"github.com/atollhq/atoll/fleet/render/repo"
	"github.com/atollhq/atoll/pkg/kube/dryrun"
)

// warnOfAllReplicas is warnOfReplicas for all pairs of apps.
func (c *Commit) warnOfAllReplicas(_ *Site, objects []placed) {
	c.warnOfReplicas(objects, func(_, _ *repo.App) bool { return true })
}

// warnOfReplicas finds workloads whose number of replicas both the repository and an autoscaler set. counts chooses
// among the pairs of apps.
func (c *Commit) warnOfReplicas(objects []placed, counts func(a, b *repo.App) bool) {
	for _, scaler := range objects {
		if !scaler.is("autoscaling", "HorizontalPodAutoscaler") && !scaler.is("keda.sh", "ScaledObject") {
			continue
		}
		kind := cmp.Or(manifest.Text(scaler.Data, "spec", "scaleTargetRef", "kind"), "Deployment")
		name := manifest.Text(scaler.Data, "spec", "scaleTargetRef", "name")
		at := []string{"spec", "replicas"}
		for _, o := range objects {
			if o.kind() != kind || dryrun.At(o.Data, at) == nil || !counts(scaler.at.Variant.App, o.at.Variant.App) {
				continue
			}
			if i := o.id(); i.Name == name && i.Namespace == scaler.id().Namespace {
				c.warnOf(o.NamedFinding(at, "sets replicas, although "+scaler.id().String()+" scales it",
					"remove spec.replicas (directly or through patches in "+o.at.Variant.App.File+"), so that only the autoscaler decides"))
			}
		}
	}
}
