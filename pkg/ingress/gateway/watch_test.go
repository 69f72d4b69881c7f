package gateway

import (
	"context"
	"errors"
	"log/slog"
	"sync/atomic"
	"testing"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/util/wait"
	dynamicfake "k8s.io/client-go/dynamic/fake"
	metadatafake "k8s.io/client-go/metadata/fake"
	clienttesting "k8s.io/client-go/testing"
	gatewayv1 "sigs.k8s.io/gateway-api/apis/v1"
	"sigs.k8s.io/yaml"
)

// The controller changes no route until the source has synced, so no state of the owner's CRDs may prevent that. The
// usual states are covered with a real API server, by tests/site and the conformance suite.
func TestSyncsWhateverTheCRDs(t *testing.T) {
	for name, row := range map[string]struct {
		versions   map[string]string // the served version of each CRD
		unlistable string
		frontends  int
	}{
		"no CRDs":                      {},
		"only a version that is older": {versions: map[string]string{"gatewayclasses": "v1alpha2", "gateways": "v1alpha2"}},
		"an old release without GRPCRoute v1": {
			versions:  map[string]string{"gatewayclasses": "v1beta1", "gateways": "v1beta1", "grpcroutes": "v1alpha2"},
			frontends: 1,
		},
		"a kind that cannot be listed": {
			versions:   map[string]string{"gatewayclasses": "v1beta1", "gateways": "v1beta1", "httproutes": "v1beta1"},
			unlistable: "httproutes", frontends: 1,
		},
	} {
		t.Run(name, func(t *testing.T) {
			s, api := fakeSource(t, row.versions)
			if row.unlistable != "" {
				s.syncPatience = time.Second
				api.PrependReactor("list", row.unlistable, func(clienttesting.Action) (bool, runtime.Object, error) {
					return true, nil, errors.New("conversion webhook failed")
				})
			}
			ctx, cancel := context.WithCancel(t.Context())
			var synced atomic.Bool
			done := make(chan error)
			go func() { done <- s.Run(ctx, func() { synced.Store(true) }, func() {}) }()
			err := wait.PollUntilContextTimeout(ctx, 10*time.Millisecond, 30*time.Second, true, func(context.Context) (bool, error) {
				return synced.Load() && len(s.Translate(&resolver{}).Frontends) == row.frontends, nil
			})
			cancel()
			if err := errors.Join(err, <-done); err != nil {
				t.Errorf("synced: %v, frontends: %+v: %v", synced.Load(), s.Translate(&resolver{}).Frontends, err)
			}
			if len(row.versions) == 0 && len(api.Actions()) > 0 {
				t.Errorf("requests although Gateway API is off: %v", api.Actions())
			}
		})
	}
}

// fakeSource reads an API that has the given CRDs, and a class and a Gateway in version v1beta1.
func fakeSource(t *testing.T, versions map[string]string) (*Source, *dynamicfake.FakeDynamicClient) {
	t.Helper()
	resource := func(plural string) schema.GroupVersionResource {
		return schema.GroupVersionResource{Group: gatewayv1.GroupName, Version: "v1beta1", Resource: plural}
	}
	lists := map[schema.GroupVersionResource]string{}
	for _, k := range watchedKinds() {
		lists[resource(k.plural)] = string(k.kind) + "List"
	}
	api := dynamicfake.NewSimpleDynamicClientWithCustomListKinds(runtime.NewScheme(), lists)
	create := func(resource schema.GroupVersionResource, text string) {
		var o unstructured.Unstructured
		if err := errors.Join(yaml.Unmarshal([]byte(text), &o.Object), api.Tracker().Create(resource, &o, o.GetNamespace())); err != nil {
			t.Fatal(err)
		}
	}
	const group = "apiVersion: gateway.networking.k8s.io/v1beta1, "
	create(resource("gatewayclasses"), "{"+group+"kind: GatewayClass, metadata: {name: atoll}, spec: {controllerName: atoll.dev/gateway}}")
	create(resource("gateways"), "{"+group+"kind: Gateway, metadata: {name: main}, spec: {gatewayClassName: atoll, listeners: ["+web+"]}}")
	var names []runtime.Object
	for plural, version := range versions {
		name := plural + "." + gatewayv1.GroupName
		create(crdResource(), "{metadata: {name: "+name+"}, spec: {versions: [{served: true, name: "+version+"}]},"+
			`status: {conditions: [{type: Established, status: "True"}]}}`)
		names = append(names, &metav1.PartialObjectMetadata{
			TypeMeta:   metav1.TypeMeta{APIVersion: "apiextensions.k8s.io/v1", Kind: "CustomResourceDefinition"},
			ObjectMeta: metav1.ObjectMeta{Name: name},
		})
	}
	scheme := metadatafake.NewTestScheme()
	if err := metav1.AddMetaToScheme(scheme); err != nil {
		t.Fatal(err)
	}
	metadata := metadatafake.NewSimpleMetadataClient(scheme, names...)
	return &Source{read: api, metadata: metadata, log: slog.New(slog.DiscardHandler), syncPatience: time.Hour}, api
}
