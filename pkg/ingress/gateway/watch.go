package gateway

import (
	"context"
	"fmt"
	"maps"
	"sync"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apiextensions-apiserver/pkg/apihelpers"
	apiextensionsv1 "k8s.io/apiextensions-apiserver/pkg/apis/apiextensions/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/client-go/dynamic/dynamicinformer"
	"k8s.io/client-go/metadata/metadatainformer"
	"k8s.io/client-go/tools/cache"
	gatewayv1 "sigs.k8s.io/gateway-api/apis/v1"

	"github.com/atollhq/atoll/internal/loop"
)

// watchedKind is one of the kinds that the source reads.
type watchedKind struct {
	kind   gatewayv1.Kind
	plural string
	empty  runtime.Object
}

func (k watchedKind) crdName() string { return k.plural + "." + gatewayv1.GroupName }

func watchedKinds() []watchedKind {
	return []watchedKind{
		{kindGatewayClass, "gatewayclasses", &gatewayv1.GatewayClass{}},
		{kindGateway, "gateways", &gatewayv1.Gateway{}},
		{kindHTTPRoute, "httproutes", &gatewayv1.HTTPRoute{}},
		{kindGRPCRoute, "grpcroutes", &gatewayv1.GRPCRoute{}},
		{kindReferenceGrant, "referencegrants", &gatewayv1.ReferenceGrant{}},
	}
}

// resources are the kinds that the API serves, each in the version to use.
type resources map[gatewayv1.Kind]schema.GroupVersionResource

func crdResource() schema.GroupVersionResource {
	return apiextensionsv1.SchemeGroupVersion.WithResource("customresourcedefinitions")
}

const (
	syncPoll     = 50 * time.Millisecond
	retryPause   = 2 * time.Second
	checkTimeout = 30 * time.Second
)

// Run implements source.Source. Whenever the served kinds change, Run starts new watches, and translations keep using
// the previous ones until the new ones have synced: a half-filled cache would take routes out of service.
func (s *Source) Run(ctx context.Context, synced, changed func()) error {
	crdChanged := make(chan struct{}, 1)
	crds := newWatches(ctx, nil)
	defer crds.stop()
	crdStore := crds.add(s.metadataInformer(crdResource()), keepIdentity, func() {
		loop.Wake(crdChanged)
	})
	if !cache.WaitForCacheSync(ctx.Done(), crds.hasSynced) {
		return nil
	}
	var running *watches
	defer func() { running.stop() }()
	synced = sync.OnceFunc(synced)
	check, poll := time.After(0), (<-chan time.Time)(nil)
	for failing := false; ; {
		select {
		case <-ctx.Done():
			return nil
		case <-crdChanged:
			check = time.After(syncPoll) // CRDs change in bursts
		case <-check:
			served, err := s.servedResources(ctx, crdStore)
			if err != nil {
				if !failing && ctx.Err() == nil {
					s.log.Warn("cannot read the Gateway API CRDs; retrying", "err", err)
				}
				check = time.After(retryPause)
			} else if running == nil || !maps.Equal(served, running.resources) {
				running.stop()
				running, poll = s.watchObjects(ctx, served, changed), time.After(0)
			}
			failing = err != nil
		case <-poll:
			if pause := s.stillSyncing(ctx, running, crdStore); pause > 0 {
				poll = time.After(pause)
				continue
			}
			s.current.Store(running)
			synced()
			changed()
		}
	}
}

// stillSyncing returns how long to wait before asking again, or zero. The controller changes no route, not even an
// Ingress's, until this source has synced. So a kind that cannot be listed although the API answers, for example because
// of a dead conversion webhook, counts as empty after a while. Its informer keeps trying.
func (s *Source) stillSyncing(ctx context.Context, w *watches, crds cache.Store) time.Duration {
	if w.hasSynced() {
		return 0
	}
	if time.Since(w.started) < s.syncPatience {
		return syncPoll
	}
	if _, err := s.servedResources(ctx, crds); err != nil {
		return retryPause
	}
	s.log.Error("a Gateway API kind cannot be listed, so its objects are not served; try kubectl get gateway-api -A")
	return 0
}

// servedResources reads the CRDs, because those of the site's owner may be too old to serve a version that atoll reads,
// and a watch on such a kind would never sync. The result is empty unless Gateways and their classes are served.
func (s *Source) servedResources(ctx context.Context, crds cache.Store) (resources, error) {
	ctx, cancel := context.WithTimeout(ctx, checkTimeout)
	defer cancel()
	served := resources{}
	for _, k := range watchedKinds() {
		if _, exists, _ := crds.GetByKey(k.crdName()); !exists { // a cache's Get cannot fail
			continue
		}
		object, err := s.read.Resource(crdResource()).Get(ctx, k.crdName(), metav1.GetOptions{})
		if apierrors.IsNotFound(err) {
			continue
		}
		var crd apiextensionsv1.CustomResourceDefinition
		if err == nil {
			err = runtime.DefaultUnstructuredConverter.FromUnstructured(object.Object, &crd)
		}
		if err != nil {
			return nil, fmt.Errorf("read %s: %w", k.crdName(), err)
		}
		switch version := usableVersion(&crd); {
		case version == "":
			s.log.Warn("a Gateway API CRD serves neither v1 nor v1beta1, so atoll does not read that kind", "crd", crd.Name)
		case apihelpers.IsCRDConditionTrue(&crd, apiextensionsv1.Established):
			served[k.kind] = schema.GroupVersionResource{Group: gatewayv1.GroupName, Version: version, Resource: k.plural}
		}
	}
	if served[kindGatewayClass].Empty() || served[kindGateway].Empty() {
		return nil, nil
	}
	return served, nil
}

// usableVersion picks among two versions that have the same fields.
func usableVersion(crd *apiextensionsv1.CustomResourceDefinition) string {
	for _, version := range []string{"v1", "v1beta1"} {
		if apihelpers.HasServedCRDVersion(crd, version) {
			return version
		}
	}
	return ""
}

// watches are informers that start and stop together. Their caches stay readable after stop.
type watches struct {
	resources  resources
	stores     []cache.Store
	namespaces cache.Store

	started time.Time
	done    <-chan struct{}
	cancel  context.CancelFunc
	running sync.WaitGroup
	synced  []cache.InformerSynced
}

func newWatches(ctx context.Context, served resources) *watches {
	ctx, cancel := context.WithCancel(ctx)
	return &watches{resources: served, started: time.Now(), done: ctx.Done(), cancel: cancel}
}

func (s *Source) metadataInformer(resource schema.GroupVersionResource) cache.SharedIndexInformer {
	return metadatainformer.NewFilteredMetadataInformer(s.metadata, resource, metav1.NamespaceAll, 0, nil, nil).Informer()
}

func (s *Source) watchObjects(ctx context.Context, served resources, changed func()) *watches {
	w := newWatches(ctx, served)
	if len(served) == 0 {
		return w
	}
	w.namespaces = w.add(s.metadataInformer(corev1.SchemeGroupVersion.WithResource("namespaces")), keepIdentity, changed)
	for _, k := range watchedKinds() {
		if resource, ok := served[k.kind]; ok {
			informer := dynamicinformer.NewFilteredDynamicInformer(s.read, resource, metav1.NamespaceAll, 0, nil, nil).Informer()
			w.stores = append(w.stores, w.add(informer, s.decoder(k), changed))
		}
	}
	return w
}

func (w *watches) add(informer cache.SharedIndexInformer, transform cache.TransformFunc, changed func()) cache.Store {
	// Both calls fail only for an informer that has been started.
	_ = informer.SetTransform(transform)
	_, _ = informer.AddEventHandler(cache.ResourceEventHandlerFuncs{
		AddFunc: func(any) { changed() }, UpdateFunc: func(_, _ any) { changed() }, DeleteFunc: func(any) { changed() },
	})
	w.synced = append(w.synced, informer.HasSynced)
	w.running.Go(func() { informer.Run(w.done) })
	return informer.GetStore()
}

func (w *watches) hasSynced() bool {
	for _, synced := range w.synced {
		if !synced() {
			return false
		}
	}
	return true
}

func (w *watches) stop() {
	if w != nil {
		w.cancel()
		w.running.Wait()
	}
}

// keepIdentity drops the bulk of an object's metadata: kubectl copies a whole CRD into an annotation.
func keepIdentity(object any) (any, error) {
	if o, ok := object.(metav1.Object); ok {
		o.SetManagedFields(nil)
		o.SetAnnotations(nil)
	}
	return object, nil
}

// decoder converts each object once, when it enters the cache. An object that does not decode stays unstructured and is
// not translated, because an error would keep the whole kind from syncing.
func (s *Source) decoder(k watchedKind) cache.TransformFunc {
	return func(object any) (any, error) {
		raw, ok := object.(*unstructured.Unstructured)
		if !ok {
			return object, nil
		}
		typed := k.empty.DeepCopyObject()
		if err := runtime.DefaultUnstructuredConverter.FromUnstructured(raw.Object, typed); err != nil {
			s.log.Error("cannot decode a Gateway API object", "kind", k.kind, "name", nameOf(raw), "err", err)
			return object, nil
		}
		return keepIdentity(typed)
	}
}

func (w *watches) objects() objects {
	in := objects{namespaces: map[string]labels.Set{}}
	for _, object := range w.namespaces.List() {
		if o, ok := object.(metav1.Object); ok {
			in.namespaces[o.GetName()] = o.GetLabels()
		}
	}
	for _, store := range w.stores {
		for _, object := range store.List() {
			in.add(object)
		}
	}
	return in
}

func (in *objects) add(object any) {
	switch o := object.(type) {
	case *gatewayv1.GatewayClass:
		in.classes = append(in.classes, o)
	case *gatewayv1.Gateway:
		in.gateways = append(in.gateways, o)
	case *gatewayv1.HTTPRoute:
		in.httpRoutes = append(in.httpRoutes, o)
	case *gatewayv1.GRPCRoute:
		in.grpcRoutes = append(in.grpcRoutes, o)
	case *gatewayv1.ReferenceGrant:
		in.grants = append(in.grants, o)
	}
}
