package dashboardtest

import (
	"io"
	"net/http"
)

// failureRoutes answers a rollout's page. The made-up fleet has counts of failures, but no record of them.
func failureRoutes(mux *http.ServeMux) {
	for pattern, body := range map[string]string{
		"GET /v1/rollouts/{name}/failures": `{"groups":[]}`,
		"GET /v1/rollouts/{name}/images":   `{"items":[{"app":"pos","before":["registry.example/shop/pos:4.1"],"after":["registry.example/shop/pos:4.2"]}]}`,
	} {
		mux.HandleFunc(pattern, func(w http.ResponseWriter, _ *http.Request) { _, _ = io.WriteString(w, body) })
	}
}
