package gateway

import (
	"net/http"

	"k8s.io/apiserver/pkg/authentication/user"

	"github.com/atollhq/atoll/fleet/hub/internal/httpjson"
	"github.com/atollhq/atoll/fleet/hub/internal/objects"
	"github.com/atollhq/atoll/fleet/internal/hubapi"
)

// recipient serves the public key to which secrets are encrypted. Whoever may push needs that key, and a grant gives
// the right to push without the right to read sources.
func (g *Gateway) recipient(w http.ResponseWriter, r *http.Request) {
	serve := func(w http.ResponseWriter, _ *http.Request, _ user.Info) {
		out := hubapi.Recipient{Recipient: g.cfg.SecretKeys.Recipient()}
		if g.cfg.RegionKeys != nil {
			var err error
			if out.Regions, err = g.cfg.RegionKeys(r.Context()); err != nil {
				httpjson.WriteProblem(w, http.StatusInternalServerError, err)
				return
			}
		}
		httpjson.Write(w, http.StatusOK, out)
	}
	gate := g.cfg.Gate
	if who, err := gate.User(r); err == nil && gate.May(r.Context(), who, "update", "sources/git", objects.DefaultSource) == nil {
		serve(w, r, who)
		return
	}
	gate.Require("get", "sources", serve)(w, r)
}
