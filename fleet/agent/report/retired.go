package report

import (
	"context"
	"slices"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/fields"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/tools/cache"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/internal/contract/retired"
)

func (b *Nodes) watchRetired(ctx context.Context, client kubernetes.Interface) {
	one := fields.OneTermEqualSelector("metadata.name", retired.ConfigMap)
	_, informer := cache.NewInformerWithOptions(cache.InformerOptions{
		ListerWatcher: cache.NewListWatchFromClient(client.CoreV1().RESTClient(), "configmaps", metav1.NamespaceSystem, one),
		ObjectType:    &corev1.ConfigMap{},
		Handler:       cache.ResourceEventHandlerFuncs{AddFunc: b.setRetired, UpdateFunc: func(_, o any) { b.setRetired(o) }},
	})
	informer.RunWithContext(ctx)
}

func (b *Nodes) setRetired(o any) {
	stored, ok := o.(*corev1.ConfigMap)
	if !ok {
		return
	}
	nodes, err := retired.Parse(stored.Data[retired.Key])
	if err != nil {
		b.cfg.Log.Warn("retired nodes are not reported to the hub", "err", err)
		return
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	b.retired = nil
	for _, n := range nodes {
		b.retired = append(b.retired, wire.RetiredNode{UID: n.UID, Name: n.Name, At: n.At, By: n.By, Reason: n.Reason, Keys: string(n.Keys)})
	}
	b.changed()
}

// UnsentRetired returns all retirements, unless the hub has them.
func (b *Nodes) UnsentRetired(everything bool) []wire.RetiredNode {
	b.mu.Lock()
	defer b.mu.Unlock()
	if !everything && slices.Equal(b.retired, b.sentRetired) {
		return nil
	}
	return b.retired
}

// ConfirmRetired notes what the hub has received.
func (b *Nodes) ConfirmRetired(nodes []wire.RetiredNode) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if len(nodes) > 0 {
		b.sentRetired = nodes
	}
}
