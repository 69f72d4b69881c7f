package gateway

import (
	"errors"
	"fmt"
	"net/http"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/util/validation"
	"k8s.io/apiserver/pkg/authentication/user"

	"github.com/atollhq/atoll/fleet/api/hubapi"
	"github.com/atollhq/atoll/fleet/hub/access"
	"github.com/atollhq/atoll/fleet/hub/access/auth"
	"github.com/atollhq/atoll/fleet/hub/objects"
	"github.com/atollhq/atoll/fleet/hub/route"
	"github.com/atollhq/atoll/internal/prose"
	"github.com/atollhq/atoll/internal/remedy"
)

// recipient serves the public key to which secrets are encrypted. Whoever may push needs that key, and a grant gives
// the right to push without the right to read sources.
func (g *Gateway) recipient(r *http.Request, who user.Info) (*hubapi.Recipient, error) {
	gate, team := g.cfg.Gate, r.URL.Query().Get("team")
	scope := gate.Scope(who)
	switch teams := scope.Teams(); {
	case scope.TeamRole(team) >= access.Viewer, gate.May(r.Context(), who, "update", "sources/git", objects.DefaultSource) == nil:
		return g.serveRecipient(r, team)
	case team == "" && len(teams) == 1:
		return g.serveRecipient(r, teams[0])
	case team == "" && len(teams) > 1:
		return nil, route.Fail(http.StatusBadRequest,
			remedy.Wrap(errors.New("each of your teams has its own key"), "add --team with one of %s", prose.List(teams)))
	case scope.TeamOnly() && len(teams) > 0:
		return nil, route.Fail(http.StatusForbidden, remedy.Wrap(
			fmt.Errorf("%w: %s has no role in team %.60q", auth.ErrForbidden, who.GetName(), team), "you have a role in %s", prose.List(teams)))
	}
	_, err := gate.Admit(r, route.Permission{Verb: "get", Resource: "sources"})
	if err != nil {
		return nil, err
	}
	return g.serveRecipient(r, team)
}

func (g *Gateway) serveRecipient(r *http.Request, team string) (*hubapi.Recipient, error) {
	var err error
	if team != "" {
		// Every name has a key, so a misspelt one would give ciphertext that no app can use.
		if _, err = g.cfg.Team(r.Context(), team); apierrors.IsNotFound(err) || len(validation.IsDNS1123Label(team)) > 0 {
			return nil, route.Fail(http.StatusNotFound,
				remedy.Wrap(fmt.Errorf("there is no team %.60q", team), "name one of the teams in fleet.yaml, and push that file first"))
		}
	}
	out := hubapi.Recipient{Recipient: g.cfg.SecretKeys.ForTeam(team).Recipient(), Team: team}
	if err == nil && g.cfg.RegionKeys != nil {
		out.Regions, err = g.cfg.RegionKeys(r.Context(), team)
	}
	if err != nil {
		return nil, err
	}
	return &out, nil
}
