package apply

import (
	"context"
	"slices"

	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"

	"github.com/atollhq/atoll/fleet/agent/cluster"
	"github.com/atollhq/atoll/fleet/internal/takeover"
)

// scaleTargets has the workload of each autoscaler among the objects that are being applied.
type scaleTargets map[cluster.Ref]cluster.Ref

func scaleTargetsOf(objects []*unstructured.Unstructured) scaleTargets {
	targets := scaleTargets{}
	for _, o := range objects {
		if workload, scales := cluster.ScaleTarget(o); scales {
			targets[cluster.RefOf(o).Same()] = workload
		}
	}
	return targets
}

func (t scaleTargets) include(workload cluster.Ref) bool {
	for _, target := range t {
		if target.Is(workload) {
			return true
		}
	}
	return false
}

// yieldReplicas leaves spec.replicas to an autoscaler that targets the object. Otherwise it states the default where the
// manifest has no value, because server-side apply repairs only the fields that it is given.
func yieldReplicas(ctx context.Context, c *cluster.Cluster, wanted, live *unstructured.Unstructured, p Policy) error {
	have, found, _ := unstructured.NestedInt64(live.Object, "spec", "replicas")
	if !found || live.GetNamespace() == "" {
		return nil
	}
	want, asked := takeover.Replicas(wanted, live)
	if !asked || want == 0 || want == have { // a manifest with 0 replicas stops the workload
		return nil
	}
	scaled, err := autoscaled(ctx, c, cluster.RefOf(live), have, p)
	if err != nil {
		return err
	}
	// An autoscaler that comes with this release takes over from the present count, unless the manifest states another.
	_, stated, _ := unstructured.NestedInt64(wanted.Object, "spec", "replicas")
	handedOver := !stated && have > 0 && p.scalers.include(cluster.RefOf(live))
	if scaled || handedOver {
		if dropIfOwned(wanted, live, "spec", "replicas") {
			return nil
		}
		want = have // dropping a field that only the agent manages would reset the workload to one replica
	}
	return unstructured.SetNestedField(wanted.Object, want, "spec", "replicas")
}

// autoscaled reports whether an autoscaler decides a workload's replicas, now and after the apply.
func autoscaled(ctx context.Context, c *cluster.Cluster, workload cluster.Ref, replicas int64, p Policy) (bool, error) {
	scalers, err := c.Autoscalers(ctx, workload, replicas)
	if err != nil || len(scalers) == 0 {
		return false, err
	}
	pruned, err := p.prunes()
	return slices.ContainsFunc(scalers, func(r cluster.Ref) bool {
		target, applied := p.scalers[r.Same()]
		if applied {
			return target.Is(workload)
		}
		return !slices.ContainsFunc(pruned, r.Is)
	}), err
}
