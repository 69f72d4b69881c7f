package worker

import (
	"context"
	"fmt"
	"slices"
	"strings"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/fields"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/util/intstr"
	"k8s.io/apimachinery/pkg/util/sets"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/atollhq/atoll/fleet/agent/internal/cluster"
	"github.com/atollhq/atoll/fleet/agent/internal/records"
	"github.com/atollhq/atoll/fleet/agent/internal/releases"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/internal/retention"
)

// spareInUse takes out of p.delete what the pods of the previous release need, and returns it. Those pods serve until
// the release on trial is healthy, and one that is evicted meanwhile has to start again. What the new release itself
// still refers to goes at once, so that its trial shows the mistake. A Deployment that another workload replaces is
// spared too, if it can run beside its successor.
func (w *Worker) spareInUse(ctx context.Context, p *pruning, release []*unstructured.Unstructured, key string, t *records.Trial) (spared []cluster.Ref, err error) {
	if t.Trying != key || p.held != "" || p.guardOf != "" || len(p.delete) == 0 {
		return nil, nil
	}
	var leaving, wanted []wire.Manifest
	namespaces := sets.New[string]()
	for _, r := range p.delete {
		leaving = append(leaving, p.live[r])
		namespaces.Insert(r.Namespace)
	}
	for _, o := range release {
		wanted = append(wanted, o.Object)
	}
	pods, err := w.unfinishedPods(ctx, namespaces.Delete(""))
	if err != nil {
		return nil, fmt.Errorf("find the pods that use what left the app: %w", err)
	}
	byPods, byRelease := retention.Needed(pods, leaving, false), retention.Needed(wanted, leaving, false)
	hasSuccessor := slices.ContainsFunc(leaving, surges) && w.addsWorkload(release, t.Good)
	var rest []cluster.Ref
	for i, r := range p.delete {
		_, old := byPods[i]
		_, current := byRelease[i]
		if (old && !current) || (hasSuccessor && surges(leaving[i])) {
			spared = append(spared, r)
		} else {
			rest = append(rest, r)
		}
	}
	p.delete = rest
	return spared, nil
}

// addsWorkload reports whether a release has a workload that an earlier one lacks. The inventory cannot tell, because it
// has the new objects from the first apply on.
func (w *Worker) addsWorkload(release []*unstructured.Unstructured, earlier *wire.App) bool {
	if earlier == nil {
		return false
	}
	data, err := w.depot.Store.Read(earlier.Bundle)
	if err != nil {
		return false // no rollback could follow either
	}
	b, err := wire.DecodeBundle(data)
	if err != nil {
		return false
	}
	had := releases.RefsOf(w.c, b, earlier.Variables)
	return slices.ContainsFunc(cluster.RefsOf(release), func(r cluster.Ref) bool { return r.Rolls() && !slices.ContainsFunc(had, r.Is) })
}

// surges reports whether an object is a Deployment whose updates run old and new pods side by side, and whose pods
// hold nothing that a successor would have to wait for.
func surges(o wire.Manifest) bool {
	var d appsv1.Deployment
	err := runtime.DefaultUnstructuredConverter.FromUnstructured(o, &d)
	if err != nil || d.GroupVersionKind() != appsv1.SchemeGroupVersion.WithKind("Deployment") || d.Spec.Strategy.RollingUpdate == nil {
		return false
	}
	surge, err := intstr.GetScaledValueFromIntOrPercent(d.Spec.Strategy.RollingUpdate.MaxSurge, 100, true)
	pod := d.Spec.Template.Spec
	stores := slices.ContainsFunc(pod.Volumes, func(v corev1.Volume) bool { return v.PersistentVolumeClaim != nil || v.HostPath != nil })
	occupiesNode := pod.HostNetwork || len(pod.ResourceClaims) > 0 || slices.ContainsFunc(pod.Containers, takesPortOrDevice)
	return err == nil && surge > 0 && !stores && !occupiesNode
}

func takesPortOrDevice(c corev1.Container) bool {
	for name := range c.Resources.Limits {
		if strings.Contains(string(name), "/") {
			return true
		}
	}
	return slices.ContainsFunc(c.Ports, func(port corev1.ContainerPort) bool { return port.HostPort != 0 })
}

func (w *Worker) unfinishedPods(ctx context.Context, namespaces sets.Set[string]) (pods []wire.Manifest, err error) {
	unfinished := client.MatchingFieldsSelector{Selector: fields.ParseSelectorOrDie("status.phase!=Succeeded,status.phase!=Failed")}
	for namespace := range namespaces {
		var list unstructured.UnstructuredList
		list.SetGroupVersionKind(schema.GroupVersionKind{Version: "v1", Kind: "PodList"})
		err := w.c.Client.List(ctx, &list, client.InNamespace(namespace), unfinished)
		if err != nil {
			return nil, err
		}
		for _, pod := range list.Items {
			pods = append(pods, pod.Object)
		}
	}
	return pods, nil
}
