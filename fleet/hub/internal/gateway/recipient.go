package gateway

import (
	"errors"
	"fmt"
	"net/http"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/util/validation"
	"k8s.io/apiserver/pkg/authentication/user"

	"github.com/atollhq/atoll/fleet/access"
	"github.com/atollhq/atoll/fleet/hub/internal/auth"
	"github.com/atollhq/atoll/fleet/hub/internal/httpjson"
	"github.com/atollhq/atoll/fleet/hub/internal/objects"
	"github.com/atollhq/atoll/fleet/internal/hubapi"
	"github.com/atollhq/atoll/internal/prose"
	"github.com/atollhq/atoll/pkg/remedy"
)

// recipient serves the public key to which secrets are encrypted. Whoever may push needs that key, and a grant gives
// the right to push without the right to read sources.
func (g *Gateway) recipient(w http.ResponseWriter, r *http.Request) {
	gate, team := g.cfg.Gate, r.URL.Query().Get("team")
	serve := func(w http.ResponseWriter, r *http.Request, _ user.Info) { g.serveRecipient(w, r, team) }
	who, err := gate.User(r)
	if err != nil {
		gate.Require("get", "sources", serve)(w, r)
		return
	}
	scope := gate.Scope(who)
	switch teams := scope.Teams(); {
	case scope.TeamRole(team) >= access.Viewer, gate.May(r.Context(), who, "update", "sources/git", objects.DefaultSource) == nil:
		serve(w, r, who)
	case team == "" && len(teams) == 1:
		g.serveRecipient(w, r, teams[0])
	case team == "" && len(teams) > 1:
		httpjson.WriteProblem(w, http.StatusBadRequest,
			remedy.Wrap(errors.New("each of your teams has its own key"), "add --team with one of %s", prose.List(teams)))
	case scope.TeamOnly() && len(teams) > 0:
		httpjson.WriteProblem(w, http.StatusForbidden, remedy.Wrap(
			fmt.Errorf("%w: %s has no role in team %.60q", auth.ErrForbidden, who.GetName(), team), "you have a role in %s", prose.List(teams)))
	default:
		gate.Require("get", "sources", serve)(w, r)
	}
}

func (g *Gateway) serveRecipient(w http.ResponseWriter, r *http.Request, team string) {
	var err error
	if team != "" {
		// Every name has a key, so a misspelt one would give ciphertext that no app can use.
		if _, err = g.cfg.Team(r.Context(), team); apierrors.IsNotFound(err) || len(validation.IsDNS1123Label(team)) > 0 {
			httpjson.WriteProblem(w, http.StatusNotFound,
				remedy.Wrap(fmt.Errorf("there is no team %.60q", team), "name one of the teams in fleet.yaml, and push that file first"))
			return
		}
	}
	out := hubapi.Recipient{Recipient: g.cfg.SecretKeys.ForTeam(team).Recipient(), Team: team}
	if err == nil && g.cfg.RegionKeys != nil {
		out.Regions, err = g.cfg.RegionKeys(r.Context(), team)
	}
	if err != nil {
		httpjson.WriteProblem(w, http.StatusInternalServerError, err)
		return
	}
	httpjson.Write(w, http.StatusOK, out)
}
