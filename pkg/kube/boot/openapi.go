package boot

import (
	"fmt"
	"net/http"
	"sync"
	"time"

	genericapiserver "k8s.io/apiserver/pkg/server"
	"k8s.io/apiserver/pkg/server/mux"
	"k8s.io/apiserver/pkg/server/routes"
	"k8s.io/apiserver/pkg/util/responsewriter"
	"k8s.io/kube-openapi/pkg/common"
	"k8s.io/kube-openapi/pkg/common/restfuladapter"

	"github.com/atollhq/atoll/internal/lean"
)

// keepOpenAPI outlasts the pauses within one run of kubectl or Helm. It is shorter than the minute after which an idle
// node returns free memory to the kernel.
const keepOpenAPI = 30 * time.Second

// DeferOpenAPI prepares config for ServeOpenAPIOnDemand.
func DeferOpenAPI(config *genericapiserver.Config) {
	config.SkipOpenAPIInstallation = true
	// Where this hook is unset, the first builder stores a closure over itself in it, and so keeps all its definitions.
	operation := func(route common.Route) (string, []string, error) {
		adapter, ok := route.(*restfuladapter.RouteAdapter)
		if !ok {
			return "", nil, fmt.Errorf("route %s has the unexpected type %T", route.Path(), route)
		}
		//lint:ignore SA1019 the API server sets only this hook
		return config.OpenAPIConfig.GetOperationIDAndTags(adapter.Route)
	}
	config.OpenAPIConfig.GetOperationIDAndTagsFromRoute = operation
	config.OpenAPIV3Config.GetOperationIDAndTagsFromRoute = operation
}

// ServeOpenAPIOnDemand serves the OpenAPI documents of the built-in kinds with upstream's own handlers, but builds them
// only when a client asks. Upstream builds them at startup and keeps them, which takes about 40 MiB of heap.
//
// handler and config belong to the same server. Only the aggregator calls that server.
func ServeOpenAPIOnDemand(handler *genericapiserver.APIServerHandler, config *genericapiserver.Config) {
	v2 := lean.OnDemand(keepOpenAPI, func() http.Handler {
		m := mux.NewPathRecorderMux("openapi-v2")
		routes.OpenAPI{Config: config.OpenAPIConfig}.InstallV2(handler.GoRestfulContainer, m)
		return m
	})
	v3 := lean.OnDemand(keepOpenAPI, func() http.Handler {
		m := mux.NewPathRecorderMux("openapi-v3")
		routes.OpenAPI{V3Config: config.OpenAPIV3Config}.InstallV3(handler.GoRestfulContainer, m)
		return m
	})
	handler.NonGoRestfulMux.Handle("/openapi/v2", v2)
	handler.NonGoRestfulMux.Handle("/openapi/v3", firstResponse(v3))
	handler.NonGoRestfulMux.HandlePrefix("/openapi/v3/", v3)
}

// firstResponse repeats the first successful JSON response of next. The aggregator polls the index of the v3 documents
// every second, which would keep them all in memory, and the index of the built-in kinds never changes.
func firstResponse(next http.Handler) http.Handler {
	var mu sync.Mutex
	var body []byte
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		mu.Lock()
		defer mu.Unlock()
		if body == nil {
			response := responsewriter.NewInMemoryResponseWriter()
			next.ServeHTTP(response, r)
			if response.RespCode() != http.StatusOK {
				http.Error(w, string(response.Data()), response.RespCode())
				return
			}
			body = response.Data()
		}
		w.Header().Set("Content-Type", "application/json")
		_, _ = w.Write(body) // the aggregator's writer is a buffer
	})
}
