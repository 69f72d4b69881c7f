package controllers

import (
	"context"
	"slices"
	"sync"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/client-go/informers"
	"k8s.io/client-go/kubernetes"
	corelisters "k8s.io/client-go/listers/core/v1"
	"k8s.io/client-go/tools/cache"

	"github.com/atollhq/atoll/internal/contract/need"
	"github.com/atollhq/atoll/internal/contract/owner"
	"github.com/atollhq/atoll/pkg/internal/podowner"
)

// workload names the owner of a pod, or a bare pod.
type workload struct{ kind, namespace, name string }

func workloadOf(pod *corev1.Pod) workload {
	kind, name := podowner.Of(pod)
	return workload{kind, pod.Namespace, name}
}

// workloadCaches holds the labels of workloads, by kind.
type workloadCaches map[string]cache.SharedIndexInformer

// newWorkloadCaches watches nothing until fill is called, so a site where everything fits pays nothing. The caches are
// apart from the scheduler's, which it waits for at its start: the right to list comes later, with access.yaml.
func newWorkloadCaches(ctx context.Context, client kubernetes.Interface) (caches workloadCaches, fill func()) {
	factory := informers.NewSharedInformerFactoryWithOptions(client, 0, informers.WithTransform(onlyLabels))
	apps := factory.Apps().V1()
	caches = workloadCaches{
		"Deployment": apps.Deployments().Informer(), "StatefulSet": apps.StatefulSets().Informer(), "DaemonSet": apps.DaemonSets().Informer(),
	}
	return caches, sync.OnceFunc(func() {
		factory.StartWithContext(ctx)
		brief, cancel := context.WithTimeout(ctx, 500*time.Millisecond) // other pods wait meanwhile
		defer cancel()
		factory.WaitForCacheSync(brief.Done())
	})
}

func onlyLabels(object any) (any, error) {
	o, ok := object.(metav1.Object)
	if !ok {
		return object, nil
	}
	return &metav1.PartialObjectMetadata{ObjectMeta: metav1.ObjectMeta{
		Namespace: o.GetNamespace(), Name: o.GetName(), ResourceVersion: o.GetResourceVersion(), Labels: o.GetLabels(),
	}}, nil
}

func (c workloadCaches) synced() bool {
	for _, informer := range c {
		if !informer.HasSynced() {
			return false
		}
	}
	return true
}

func (c workloadCaches) needLabel(w workload) string {
	if informer := c[w.kind]; informer != nil {
		object, _, _ := informer.GetStore().GetByKey(w.namespace + "/" + w.name) // reading a cache does not fail
		if o, ok := object.(metav1.Object); ok {
			return o.GetLabels()[need.Label]
		}
	}
	return ""
}

// workloadIndex says which pods this site needs to trade.
type workloadIndex struct {
	caches     workloadCaches
	namespaces corelisters.NamespaceLister
}

type workloadPod struct {
	*corev1.Pod
	workload workload
	need     need.Value
}

func (x workloadIndex) describe(pod *corev1.Pod) workloadPod {
	p := workloadPod{Pod: pod, workload: workloadOf(pod)}
	p.need = need.Of(x.caches.needLabel(p.workload), pod.Labels[need.Label])
	if p.need == need.Needed && (p.workload.kind == "Job" || x.isGuest(pod.Namespace)) { // as in the verdict
		p.need = need.Unstated
	}
	return p
}

func (x workloadIndex) isGuest(namespace string) bool {
	all, _ := x.namespaces.List(labels.Everything()) // listing a cache does not fail
	return slices.ContainsFunc(all, func(n *corev1.Namespace) bool { return need.MarksGuest(n.Name, namespace) })
}

// mayPreempt is false until the caches have synced, because needed pods would look unlabelled. A team's whole namespace
// is excluded, because a team's pod could name a workload of the platform as its owner.
func (x workloadIndex) mayPreempt(pod *corev1.Pod) bool {
	return x.caches.synced() && pod.Spec.PriorityClassName == "" && owner.TeamsIn(x.namespaces)(pod.Namespace) == "" &&
		x.describe(pod).need == need.Needed
}
