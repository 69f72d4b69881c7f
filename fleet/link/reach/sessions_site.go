package reach

import (
	"errors"
	"net/http"

	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/internal/stream"
)

// Sessions returns the site's handler of wire.PathSessions: nodes, or a refusal where that is nil.
func Sessions(nodes http.Handler) http.Handler {
	if nodes != nil {
		return nodes
	}
	return http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		stream.Refuse(w, http.StatusNotImplemented, remedy.Wrap(
			errors.New("this site is an adopted cluster: atoll does not run its nodes, so it has no shells, tunnels or reboots"),
			"use `kubectl debug node/NAME` or `kubectl port-forward` with the kubeconfig from `atoll fleet kubeconfig`"))
	})
}
