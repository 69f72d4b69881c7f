package maintenance

import (
	"context"
	"sync"
	"time"

	coordinationv1 "k8s.io/api/coordination/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	informers "k8s.io/client-go/informers/coordination/v1"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/tools/cache"

	"github.com/atollhq/atoll/internal/contract/operation"
	"github.com/atollhq/atoll/internal/loop"
)

// Name implements run.Component.
func (s *Site) Name() string { return "maintenance" }

// Run implements run.Component, on every server. It watches the Lease, and has a timer only during a turn.
func (s *Site) Run(ctx context.Context, ready func()) error {
	api, err := s.API()
	if err != nil {
		return err
	}
	changed := make(chan struct{}, 1)
	store := func(object any) {
		l, _ := object.(*coordinationv1.Lease)
		s.watched.Store(l)
		loop.Wake(changed)
	}
	informer := informers.NewFilteredLeaseInformer(api, metav1.NamespaceSystem, 0, nil, func(o *metav1.ListOptions) {
		o.FieldSelector = "metadata.name=" + leaseName
	})
	if _, err := informer.AddEventHandler(cache.ResourceEventHandlerFuncs{
		AddFunc: store, UpdateFunc: func(_, now any) { store(now) }, DeleteFunc: func(any) { store(nil) },
	}); err != nil {
		return err
	}
	var watching sync.WaitGroup
	defer watching.Wait()
	watching.Go(func() { informer.RunWithContext(ctx) })
	ready()
	for next := (<-chan time.Time)(nil); loop.WaitUntil(ctx, changed, next); {
		if t := s.Turn(); t.Node != "" {
			s.reconcile(ctx, api, t)
			next = time.After(2 * time.Second)
		}
	}
	return nil
}

// reconcile renews and ends the turns that outlive the process which took them.
func (s *Site) reconcile(ctx context.Context, api kubernetes.Interface, t operation.Turn) {
	ctx, cancel := context.WithTimeout(ctx, assessTimeout)
	defer cancel()
	node, err := api.CoreV1().Nodes().Get(ctx, t.Node, metav1.GetOptions{})
	ownUpgrade := t.Operation == operation.Upgrade && t.Node == s.Node
	rebooting := t.Operation == operation.Reboot && err == nil && !nodeReady(*node)
	unchanged := func(stored operation.Turn) bool { return stored == t }
	switch {
	case apierrors.IsNotFound(err), ownUpgrade && !s.Upgrading():
		s.replace(ctx, unchanged, operation.Turn{})
	case (ownUpgrade || rebooting) && time.Since(t.Since) <= operation.OverdueAfter:
		s.replace(ctx, unchanged, t)
	}
}
