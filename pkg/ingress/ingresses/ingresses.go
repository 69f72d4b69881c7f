// Package ingresses translates Ingress objects into one frontend on ports 80 and 443, and writes their status.
//
// Translation is pure and does not depend on the order of its input, so all nodes agree: where two Ingresses claim the
// same route or host, the platform's wins over a team's, and then the older one. An Ingress has status addresses only
// while all of its routes are in force; otherwise an event with the reason NotServed says why.
package ingresses

import (
	"context"
	"fmt"
	"slices"
	"sync"

	networkingv1 "k8s.io/api/networking/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/informers"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/tools/cache"
	"k8s.io/client-go/tools/record"

	"github.com/atollhq/atoll/pkg/ingress/source"
)

// Config is what a Source needs.
type Config struct {
	Reader kubernetes.Interface // may list and watch Ingresses and IngressClasses
	Writer kubernetes.Interface // may write their status and events; nil on a node that never leads
}

// Source implements source.Source for the Ingress API.
type Source struct {
	cfg    Config
	status *statusWriter

	mu                 sync.Mutex
	ingresses, classes cache.Store
	events             record.EventRecorder
}

// New makes a Source. It starts nothing.
func New(cfg Config) *Source {
	return &Source{cfg: cfg, status: &statusWriter{client: cfg.Writer}}
}

// Run implements source.Source. The informers are its own, because the node's shared ones drop managedFields.
func (s *Source) Run(ctx context.Context, synced, changed func()) error {
	factory := informers.NewSharedInformerFactoryWithOptions(s.cfg.Reader, 0, informers.WithTransform(keepStatusManagers))
	defer factory.Shutdown()
	ingresses, classes := factory.Networking().V1().Ingresses().Informer(), factory.Networking().V1().IngressClasses().Informer()
	for _, informer := range []cache.SharedIndexInformer{ingresses, classes} {
		if _, err := informer.AddEventHandler(source.OnChange(changed)); err != nil {
			return fmt.Errorf("watch Ingresses: %w", err)
		}
	}
	events, stop := source.NewRecorder(ctx, s.cfg.Writer)
	defer stop()
	s.mu.Lock()
	s.ingresses, s.classes, s.events = ingresses.GetStore(), classes.GetStore(), events
	s.mu.Unlock()

	factory.Start(ctx.Done())
	if cache.WaitForCacheSync(ctx.Done(), ingresses.HasSynced, classes.HasSynced) {
		synced()
	}
	<-ctx.Done()
	return nil
}

// keepStatusManagers drops the managedFields that are not needed to find out who wrote an Ingress's addresses.
func keepStatusManagers(object any) (any, error) {
	if o, ok := object.(metav1.Object); ok {
		o.SetManagedFields(slices.DeleteFunc(o.GetManagedFields(), func(e metav1.ManagedFieldsEntry) bool { return e.Subresource != "status" }))
	}
	return object, nil
}

// Translate implements source.Source.
func (s *Source) Translate(resolver source.Resolver) source.Translation {
	s.mu.Lock()
	ingresses, classes, events := source.List[*networkingv1.Ingress](s.ingresses), source.List[*networkingv1.IngressClass](s.classes), s.events
	s.mu.Unlock()

	r := translate(ingresses, classes, resolver)
	return source.Translation{
		Frontends: []source.Frontend{r.frontend},
		WriteStatus: func(ctx context.Context, exposures map[string]source.Exposure) error {
			return s.status.write(ctx, r, exposures[frontendName], events)
		},
	}
}
