// Package sitectl is a site's end of Services between sites. It runs on the server that holds the channel to the hub.
//
// For a ServiceExport it accepts the streams that the export admits, and connects them to the Service. For a ServiceImport
// it listens on one port for each site and port, and keeps a Service and an EndpointSlice that lead there, so kube-proxy
// and DNS need to know nothing more. Until the CRDs exist it only waits for them.
//
// Decisions use the informers' caches. All connections end when another server takes the channel; that server then
// points the EndpointSlices at itself.
package sitectl

import (
	"context"
	"fmt"
	"log/slog"
	"net/http"
	"net/netip"
	"sync"
	"sync/atomic"
	"time"

	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/fields"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/watch"
	"k8s.io/client-go/dynamic"
	corev1client "k8s.io/client-go/kubernetes/typed/core/v1"
	discoveryclient "k8s.io/client-go/kubernetes/typed/discovery/v1"
	"k8s.io/client-go/rest"
	"k8s.io/client-go/tools/cache"
	watchtools "k8s.io/client-go/tools/watch"
	mcsv1 "sigs.k8s.io/mcs-api/pkg/apis/v1beta1"

	"github.com/atollhq/atoll/fleet/internal/mcs"
	"github.com/atollhq/atoll/fleet/internal/mcs/flow"
	"github.com/atollhq/atoll/internal/loop"
	"github.com/atollhq/atoll/internal/retry"
)

const (
	settle         = 200 * time.Millisecond // changes within it share one reconcile
	retryEvery     = 5 * time.Second
	requestTimeout = 30 * time.Second
)

// Config is what the site's end needs.
type Config struct {
	Kube *rest.Config
	Node string
	// Site returns the site's name.
	Site func() string
	// Allowed is false if --hub-reach is below operator.
	Allowed bool
	// Hub sends requests over the channel, to HubURL. Received counts the bytes that have come from there.
	Hub      http.RoundTripper
	HubURL   string
	Received func() int64
	// Address returns where pods reach this node. Only the nodes and PodNetwork may connect there.
	Address    func(context.Context) (netip.Addr, error)
	PodNetwork netip.Prefix
	Audit      func(event string, facts ...any)
	Log        *slog.Logger
}

// Site serves flow.Prefix while it runs.
type Site struct {
	cfg    Config
	ledger *flow.Ledger
	open   connections
	view   atomic.Pointer[view] // nil until the CRDs exist
}

// view is the cluster as the informers know it.
type view struct {
	objects   dynamic.Interface
	core      corev1client.CoreV1Interface
	discovery discoveryclient.DiscoveryV1Interface

	exports, imports, services, slices cache.SharedInformer
	// exclusive is set if atoll installed the CRDs. Otherwise objects without its annotations are left to their controller.
	exclusive bool
}

// New starts nothing.
func New(cfg Config) *Site {
	s := &Site{cfg: cfg, open: connections{received: cfg.Received}}
	s.ledger = flow.NewLedger(func(event string, caller flow.Caller, facts ...any) {
		cfg.Audit(event, append([]any{"caller", caller.String()}, facts...)...)
	})
	return s
}

// Run works until ctx ends.
func (s *Site) Run(ctx context.Context) error {
	defer s.ledger.Flush()
	defer s.open.close()
	v, err := newView(s.cfg.Kube)
	if err == nil {
		err = v.awaitCRDs(ctx)
	}
	if ctx.Err() != nil {
		return nil
	}
	if err != nil {
		return fmt.Errorf("wait for the CRDs of multi-cluster Services: %w", err)
	}
	exportsChanged, importsChanged := make(chan struct{}, 1), make(chan struct{}, 1)
	var wg sync.WaitGroup
	defer wg.Wait()
	v.inform(ctx, &wg, func() { loop.Wake(exportsChanged); loop.Wake(importsChanged) })
	s.view.Store(v)
	if !cache.WaitForCacheSync(ctx.Done(), v.exports.HasSynced, v.imports.HasSynced, v.services.HasSynced, v.slices.HasSynced) {
		return nil
	}
	// Two loops, so that a large import does not delay the end of an export.
	wg.Go(func() { s.loop(ctx, exportsChanged, func() error { return s.reconcileExports(ctx, v) }) })
	imports := newImporter(s, v, func() { loop.Wake(importsChanged) })
	defer imports.close()
	s.loop(ctx, importsChanged, func() error { return imports.reconcile(ctx) })
	return nil
}

func (s *Site) loop(ctx context.Context, changed <-chan struct{}, reconcile func() error) {
	for last := ""; ; {
		var again <-chan time.Time
		if err := reconcile(); err != nil && ctx.Err() == nil {
			if err.Error() != last {
				s.cfg.Log.Warn("services between sites not reconciled", "err", err)
			}
			last, again = err.Error(), time.After(retryEvery)
		}
		loop.WaitUntil(ctx, changed, again)
		if !retry.Sleep(ctx, settle) {
			return
		}
	}
}

func newView(kube *rest.Config) (v *view, err error) {
	kube = rest.CopyConfig(kube)
	kube.QPS, kube.Burst = 50, 100 // an import of 2,000 sites has 4,000 objects
	kube.UserAgent = mcs.FieldManager
	client, err := rest.HTTPClientFor(kube)
	if err != nil {
		return nil, err
	}
	v = &view{}
	if v.objects, err = dynamic.NewForConfigAndClient(kube, client); err != nil {
		return nil, err
	}
	if v.core, err = corev1client.NewForConfigAndClient(kube, client); err != nil {
		return nil, err
	}
	v.discovery, err = discoveryclient.NewForConfigAndClient(kube, client)
	return v, err
}

func (v *view) awaitCRDs(ctx context.Context) error {
	for _, name := range []string{mcsv1.ServiceImportFullName, mcsv1.ServiceExportFullName} {
		source := v.listWatch(mcs.CRDResource(), fields.OneTermEqualSelector("metadata.name", name).String())
		_, err := watchtools.UntilWithSync(ctx, source, &unstructured.Unstructured{}, nil, func(e watch.Event) (bool, error) {
			crd, ok := e.Object.(*unstructured.Unstructured)
			if !ok {
				return false, nil
			}
			v.exclusive = crd.GetAnnotations()[mcs.InstalledAnnotation] != ""
			kind, _, _ := unstructured.NestedString(crd.Object, "status", "acceptedNames", "kind")
			return kind != "", nil
		})
		if err != nil {
			return err
		}
	}
	return nil
}

func (v *view) listWatch(resource schema.GroupVersionResource, fieldSelector string) *cache.ListWatch {
	client := v.objects.Resource(resource)
	return &cache.ListWatch{
		ListWithContextFunc: func(ctx context.Context, o metav1.ListOptions) (runtime.Object, error) {
			o.FieldSelector = fieldSelector
			return client.List(ctx, o)
		},
		WatchFuncWithContext: func(ctx context.Context, o metav1.ListOptions) (watch.Interface, error) {
			o.FieldSelector = fieldSelector
			return client.Watch(ctx, o)
		},
	}
}

func (v *view) inform(ctx context.Context, wg *sync.WaitGroup, changed func()) {
	start := func(source cache.ListerWatcher, example runtime.Object) cache.SharedInformer {
		informer := cache.NewSharedInformer(source, example, 0)
		_, _ = informer.AddEventHandler(cache.ResourceEventHandlerFuncs{ // fails only on a stopped informer
			AddFunc: func(any) { changed() }, UpdateFunc: func(_, _ any) { changed() }, DeleteFunc: func(any) { changed() },
		})
		wg.Go(func() { informer.RunWithContext(ctx) })
		return informer
	}
	v.exports = start(v.listWatch(mcs.Resource(mcsv1.ServiceExportPluralName), ""), &unstructured.Unstructured{})
	v.imports = start(v.listWatch(mcs.Resource(mcsv1.ServiceImportPluralName), ""), &unstructured.Unstructured{})
	v.services = start(cache.NewListWatchFromClient(v.core.RESTClient(), "services", "", fields.Everything()), &corev1.Service{})
	v.slices = start(cache.NewFilteredListWatchFromClient(v.discovery.RESTClient(), "endpointslices", "", func(o *metav1.ListOptions) {
		o.LabelSelector = labelImport
	}), &discoveryv1.EndpointSlice{})
}

// cached returns an object that must not be changed, or nil.
func cached[T any](informer cache.SharedInformer, namespace, name string) *T {
	item, _, _ := informer.GetStore().GetByKey(namespace + "/" + name) // a store in memory does not fail
	typed, _ := item.(*T)
	return typed
}

// decode returns nil for an object that is absent, being deleted, or another controller's.
func decode[T any](v *view, item any) *T {
	o, _ := item.(*unstructured.Unstructured)
	typed := new(T)
	if o == nil || o.GetDeletionTimestamp() != nil || (!v.exclusive && !mcs.Annotated(o.GetAnnotations())) ||
		runtime.DefaultUnstructuredConverter.FromUnstructured(o.Object, typed) != nil {
		return nil
	}
	return typed
}
