package hub

import (
	"net/http"
	"strings"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/internal/hubapi"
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

// isFleetCommand recognises client-go's default User-Agent in an atoll binary, such as "atoll/v1.37.3+atoll1 (...)".
// Users may rename the binary, and a plain `go build` stamps no version, so either half is enough.
func isFleetCommand(r *http.Request) bool {
	agent := r.UserAgent()
	return (strings.HasPrefix(agent, "atoll") || strings.Contains(agent, "+atoll")) && r.Header.Get("Kubectl-Command") == ""
}
