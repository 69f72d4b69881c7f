// Package needed says which pods a site needs to trade, so that preemption, eviction and the guards of memory and disk
// spare the same pods.
//
// A pod is needed if it or its workload has the label, or if it backs a webhook without which no pod can be replaced.
// Nothing is stored on the pod, so a new label or an upgrade restarts nothing.
package needed

import (
	"context"
	"slices"
	"strings"
	"time"

	admissionv1 "k8s.io/api/admissionregistration/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/client-go/informers"
	coreinformers "k8s.io/client-go/informers/core/v1"
	"k8s.io/client-go/kubernetes"
	corelisters "k8s.io/client-go/listers/core/v1"
	"k8s.io/client-go/tools/cache"

	"github.com/atollhq/atoll/internal/contract/need"
	"github.com/atollhq/atoll/internal/contract/owner"
	"github.com/atollhq/atoll/pkg/trade/podowner"
)

// Index answers from caches, and so also while the API does not.
type Index struct {
	factory    informers.SharedInformerFactory
	workloads  map[string]cache.Store // by kind
	webhooks   []cache.Store
	namespaces corelisters.NamespaceLister
	services   corelisters.ServiceLister
	synced     []cache.InformerSynced
}

// New must be called before the informers of core start. The index watches workloads and webhooks apart from those,
// because the right to list them comes late during an upgrade, and no other component should wait for that.
func New(client kubernetes.Interface, core coreinformers.Interface) *Index {
	x := &Index{
		factory:    informers.NewSharedInformerFactoryWithOptions(client, 0, informers.WithTransform(slim)),
		namespaces: core.Namespaces().Lister(), services: core.Services().Lister(),
		synced: []cache.InformerSynced{core.Namespaces().Informer().HasSynced, core.Services().Informer().HasSynced},
	}
	watch := func(informer cache.SharedIndexInformer) cache.Store {
		x.synced = append(x.synced, informer.HasSynced)
		return informer.GetStore()
	}
	apps, admission := x.factory.Apps().V1(), x.factory.Admissionregistration().V1()
	x.workloads = map[string]cache.Store{
		"Deployment":  watch(apps.Deployments().Informer()),
		"StatefulSet": watch(apps.StatefulSets().Informer()),
		"DaemonSet":   watch(apps.DaemonSets().Informer()),
	}
	x.webhooks = []cache.Store{
		watch(admission.ValidatingWebhookConfigurations().Informer()),
		watch(admission.MutatingWebhookConfigurations().Informer()),
	}
	return x
}

// summary is all that the index keeps of an object.
type summary struct {
	metav1.ObjectMeta
	need     string
	webhooks []Webhook
}

func slim(object any) (any, error) {
	o, ok := object.(metav1.Object)
	if _, done := object.(*summary); done || !ok {
		return object, nil
	}
	s := &summary{need: o.GetLabels()[need.Label]}
	s.Namespace, s.Name, s.ResourceVersion = o.GetNamespace(), o.GetName(), o.GetResourceVersion()
	switch o := o.(type) {
	case *admissionv1.ValidatingWebhookConfiguration:
		s.webhooks = validatingWebhooks(o)
	case *admissionv1.MutatingWebhookConfiguration:
		s.webhooks = mutatingWebhooks(o)
	}
	return s, nil
}

// Start watches until ctx ends, and waits at most patience for the caches to fill.
func (x *Index) Start(ctx context.Context, patience time.Duration) {
	x.factory.StartWithContext(ctx)
	brief, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	x.factory.WaitForCacheSync(brief.Done())
}

// Synced reports whether the caches have filled. Until then a needed pod may look unlabelled.
func (x *Index) Synced() bool {
	return !slices.ContainsFunc(x.synced, func(synced cache.InformerSynced) bool { return !synced() })
}

// Of says whether the site needs a pod. A webhook's backend is needed whatever its label says. As in the verdict, a Job
// or a failover's guest never is.
func (x *Index) Of(pod *corev1.Pod) need.Value {
	kind, name := podowner.Of(pod)
	value := need.Of(x.label(kind, pod.Namespace+"/"+name), pod.Labels[need.Label])
	switch {
	case x.BacksWebhook(pod):
		return need.Needed
	case value == need.Needed && (kind == "Job" || x.isGuest(pod.Namespace)):
		return need.Unstated
	}
	return value
}

// Spared reports whether a node that is short of a resource should take other pods first. In doubt the answer is yes.
func (x *Index) Spared(pod *corev1.Pod) bool {
	value := x.Of(pod)
	return value == need.Needed || (value == need.Unstated && !x.Synced())
}

func (x *Index) label(kind, key string) string {
	if store := x.workloads[kind]; store != nil {
		object, _, _ := store.GetByKey(key) // reading a cache does not fail
		if s, ok := object.(*summary); ok {
			return s.need
		}
	}
	return ""
}

// OfTeam reports whether a namespace is a team's.
func (x *Index) OfTeam(namespace string) bool { return owner.TeamsIn(x.namespaces)(namespace) != "" }

func (x *Index) isGuest(namespace string) bool {
	all, _ := x.namespaces.List(labels.Everything()) // listing a cache does not fail
	return slices.ContainsFunc(all, func(n *corev1.Namespace) bool { return need.MarksGuest(n.Name, namespace) })
}

// Webhooks returns the fail-closed webhooks for pods that a Service backs, sorted by name.
func (x *Index) Webhooks() (all []Webhook) {
	for _, store := range x.webhooks {
		for _, object := range store.List() {
			if s, ok := object.(*summary); ok {
				all = append(all, s.webhooks...)
			}
		}
	}
	slices.SortFunc(all, func(a, b Webhook) int { return strings.Compare(a.Name+" "+a.Object, b.Name+" "+b.Object) })
	return all
}

// Backend returns the selector of a webhook's pods, in the namespace of its Service. The result is false if that Service
// has no selector, and so leads to something that is not known to be a pod.
func (x *Index) Backend(w Webhook) (selector labels.Selector, known bool) {
	service, err := x.services.Services(w.Namespace).Get(w.Service)
	if err != nil { // a lister fails only for a missing object
		return labels.Nothing(), true
	}
	if len(service.Spec.Selector) == 0 {
		return labels.Nothing(), false
	}
	return labels.SelectorFromValidatedSet(service.Spec.Selector), true
}

// BacksWebhook reports whether a pod of the platform serves one of Webhooks.
func (x *Index) BacksWebhook(pod *corev1.Pod) bool {
	backs := func(w Webhook) bool {
		if w.Namespace != pod.Namespace {
			return false
		}
		selector, _ := x.Backend(w)
		return selector.Matches(labels.Set(pod.Labels))
	}
	return slices.ContainsFunc(x.Webhooks(), backs) && !x.OfTeam(pod.Namespace) && !x.isGuest(pod.Namespace)
}

// HoldsData reports whether a pod has a volume that outlives the pod. Without a label, such a pod may be the database.
func HoldsData(pod *corev1.Pod) bool {
	return slices.ContainsFunc(pod.Spec.Volumes, func(v corev1.Volume) bool {
		return v.PersistentVolumeClaim != nil || v.HostPath != nil
	})
}
