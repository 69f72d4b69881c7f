package hub

import (
	"net/http"
	"strings"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/hubapi"
)

// hideEmptyRollouts leaves the rollouts without apps out of the lists that `atoll fleet` up to 0.5 selects by release.
// Those commands assume that a newer rollout without spec.apps supersedes all older ones, and would refuse to steer
// them. Later versions exclude such rollouts in their own selector, and every other client gets what it selects.
func hideEmptyRollouts(next http.Handler) http.Handler {
	path := "/apis/" + api.GroupVersion.String() + "/rollouts"
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodGet && r.URL.Path == path && isFleetCommand(r) {
			query := r.URL.Query()
			selector := query.Get("labelSelector")
			key, _, _ := strings.Cut(selector, "=")
			if key == hubapi.LabelRelease && !strings.Contains(selector, ",") {
				query.Set("labelSelector", selector+hubapi.NotEmpty)
				r = r.Clone(r.Context())
				r.URL.RawQuery = query.Encode()
				r.RequestURI = r.URL.RequestURI()
			}
		}
		next.ServeHTTP(w, r)
	})
}

// isFleetCommand recognises a list request of `atoll fleet` 0.2 to 0.5. Those versions name no User-Agent, which kubectl
// and client-go's clients do, and all have the same page size and timeout.
func isFleetCommand(r *http.Request) bool {
	query := r.URL.Query()
	return strings.HasPrefix(r.UserAgent(), "Go-http-client/") && query.Get("limit") == "2500" && query.Get("timeout") == "30s"
}
