package worker

import (
	"context"
	"fmt"
	"slices"
	"strings"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/util/intstr"
	"k8s.io/utils/ptr"

	"github.com/atollhq/atoll/fleet/agent/cluster"
	"github.com/atollhq/atoll/fleet/agent/health"
	"github.com/atollhq/atoll/fleet/agent/records"
	"github.com/atollhq/atoll/fleet/agent/releases"
	"github.com/atollhq/atoll/fleet/api/wire"
)

// succession is a release on trial that replaces Deployments with other workloads, as after a rename. Kubernetes knows
// of no link between them, so the site does what a rolling update would do.
type succession struct {
	replaced   []cluster.Ref // stay until the release is healthy
	successors []cluster.Ref
	// routes lead to the replaced Deployments, and stay as they are until the successors are ready.
	routes []cluster.Ref
}

// planSuccession takes the objects that the app had, and those of the release with this key.
func (w *Worker) planSuccession(ctx context.Context, had, now []cluster.Ref, key string, t *records.Trial) (succession, error) {
	var plan succession
	var serving []*unstructured.Unstructured
	if t.Trying != key {
		return plan, nil
	}
	for _, r := range had {
		if r.GroupKind() != "apps/Deployment" || slices.ContainsFunc(now, r.Is) {
			continue
		}
		live, err := w.c.Get(ctx, r.GVK(), r.Namespace, r.Name)
		if err != nil {
			return plan, fmt.Errorf("read what left the app: %w", err)
		}
		if live == nil || !surges(live.Object) {
			continue
		}
		plan.replaced = append(plan.replaced, r)
		ready, _, _ := unstructured.NestedInt64(live.Object, "status", "readyReplicas")
		if ready > 0 {
			serving = append(serving, live)
		}
	}
	if len(plan.replaced) > 0 {
		plan.successors = w.addedWorkloads(now, t.Good)
	}
	if len(plan.successors) == 0 {
		return succession{}, nil
	}
	if w.allHealthy(ctx, plan.successors) {
		return plan, nil
	}
	var err error
	plan.routes, err = w.routesTo(ctx, serving, had)
	return plan, err
}

// addedWorkloads lists the workloads that an earlier release lacks. The inventory cannot tell, because it has the new
// objects from the first apply on.
func (w *Worker) addedWorkloads(now []cluster.Ref, earlier *wire.App) []cluster.Ref {
	if earlier == nil {
		return nil
	}
	data, err := w.depot.Store.Read(earlier.Bundle)
	if err != nil {
		return nil // no rollback could follow either
	}
	b, err := wire.DecodeBundle(data)
	if err != nil {
		return nil
	}
	had := releases.RefsOf(w.c, b, earlier.Variables)
	return slices.DeleteFunc(slices.Clone(now), func(r cluster.Ref) bool { return !r.Rolls() || slices.ContainsFunc(had, r.Is) })
}

func (w *Worker) allHealthy(ctx context.Context, refs []cluster.Ref) bool {
	return !slices.ContainsFunc(refs, func(r cluster.Ref) bool {
		live, err := w.c.Get(ctx, r.GVK(), r.Namespace, r.Name)
		return err != nil || live == nil || health.Judge(r, live).State != wire.StateHealthy
	})
}

// routesTo returns the Services among refs that select the pods of the Deployments, and the Ingresses and routes that
// name one of those Services.
func (w *Worker) routesTo(ctx context.Context, deployments []*unstructured.Unstructured, refs []cluster.Ref) ([]cluster.Ref, error) {
	var found []cluster.Ref
	leads := func(route *unstructured.Unstructured) bool {
		if route.GetKind() == "Service" {
			return slices.ContainsFunc(deployments, func(d *unstructured.Unstructured) bool { return selects(route, d) })
		}
		return slices.ContainsFunc(found, func(r cluster.Ref) bool {
			return r.Kind == "Service" && r.Namespace == route.GetNamespace() && health.LeadsTo(route, r.Name)
		})
	}
	for _, kind := range []string{"/Service", "networking.k8s.io/Ingress", "gateway.networking.k8s.io/HTTPRoute", "gateway.networking.k8s.io/GRPCRoute"} {
		for _, r := range refs {
			if r.GroupKind() != kind {
				continue
			}
			live, err := w.c.Get(ctx, r.GVK(), r.Namespace, r.Name)
			if err != nil {
				return nil, fmt.Errorf("read %s: %w", r, err)
			}
			if live != nil && leads(live) {
				found = append(found, r)
			}
		}
	}
	return found, nil
}

func selects(service, deployment *unstructured.Unstructured) bool {
	selector, _, _ := unstructured.NestedStringMap(service.Object, "spec", "selector")
	pods, _, _ := unstructured.NestedStringMap(deployment.Object, "spec", "template", "metadata", "labels")
	sameNamespace := service.GetNamespace() == deployment.GetNamespace()
	return sameNamespace && len(selector) > 0 && labels.SelectorFromSet(selector).Matches(labels.Set(pods))
}

func (p succession) holds(o *unstructured.Unstructured) bool {
	return slices.ContainsFunc(p.routes, cluster.RefOf(o).Is)
}

// explain adds to the reason why a release is not healthy that the replaced Deployment may be in the way.
func (p succession) explain(reason string) string {
	lacksRoom := strings.Contains(reason, "exceeded quota") || strings.Contains(reason, "Insufficient ")
	if len(p.replaced) == 0 || !lacksRoom {
		return reason
	}
	return p.replaced[0].String() + " runs until its successor is healthy: make room for both, or first release it with the strategy Recreate; " + reason
}

// surges reports whether an object is a Deployment whose updates keep old pods until new ones are ready, and whose pods
// hold nothing that a successor would have to wait for.
func surges(o wire.Manifest) bool {
	var d appsv1.Deployment
	err := runtime.DefaultUnstructuredConverter.FromUnstructured(o, &d)
	if err != nil || d.Spec.Strategy.RollingUpdate == nil {
		return false
	}
	update, replicas, pod := d.Spec.Strategy.RollingUpdate, int(ptr.Deref(d.Spec.Replicas, 1)), d.Spec.Template.Spec
	surge, _ := intstr.GetScaledValueFromIntOrPercent(update.MaxSurge, replicas, true) // the API server has validated both
	unavailable, _ := intstr.GetScaledValueFromIntOrPercent(update.MaxUnavailable, replicas, false)
	stores := slices.ContainsFunc(pod.Volumes, func(v corev1.Volume) bool { return v.PersistentVolumeClaim != nil || v.HostPath != nil })
	repels := pod.Affinity != nil && pod.Affinity.PodAntiAffinity != nil &&
		len(pod.Affinity.PodAntiAffinity.RequiredDuringSchedulingIgnoredDuringExecution) > 0
	occupiesNode := repels || pod.HostNetwork || len(pod.ResourceClaims) > 0 || slices.ContainsFunc(pod.Containers, takesPortOrDevice)
	return surge > 0 && unavailable < replicas && !stores && !occupiesNode
}

func takesPortOrDevice(c corev1.Container) bool {
	for name := range c.Resources.Limits {
		if strings.Contains(string(name), "/") {
			return true
		}
	}
	return slices.ContainsFunc(c.Ports, func(port corev1.ContainerPort) bool { return port.HostPort != 0 })
}
