package release

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"k8s.io/apiserver/pkg/authentication/user"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/hubapi"
	"github.com/atollhq/atoll/fleet/hub/access"
	"github.com/atollhq/atoll/fleet/hub/access/auth"
	"github.com/atollhq/atoll/fleet/hub/release/catalog"
	"github.com/atollhq/atoll/fleet/hub/rollout/assignment"
	"github.com/atollhq/atoll/fleet/hub/route/httpjson"
	"github.com/atollhq/atoll/fleet/hub/sites"
)

func mayViewAll(gate *auth.Gate, who user.Info) bool {
	scope := gate.Rules().Of(who)
	return !scope.Bounded() || scope.Everywhere(access.View)
}

// serveAdoption answers hubapi.QueryAdopt.
func (p server) serveAdoption(w http.ResponseWriter, r *http.Request, who user.Info, name string) {
	var site api.Site
	if json.Unmarshal([]byte(r.URL.Query().Get(hubapi.QueryAdopt)), &site) != nil || site.Name != name || name == "" {
		httpjson.WriteProblem(w, http.StatusBadRequest, fmt.Errorf("the parameter %s is not the Site that the parameter site names", hubapi.QueryAdopt))
		return
	}
	out, err := p.adoption(r.Context(), &site)
	if err != nil {
		httpjson.WriteProblem(w, http.StatusInternalServerError, err)
		return
	}
	// The apps come from several releases, in which their owners may differ. Only a user who may clone any repository
	// gets their values.
	if p.gate.May(r.Context(), who, "get", "sources/git", "") != nil {
		for _, app := range out.Apps {
			p.mask.hide(app.Objects...)
		}
	}
	httpjson.Write(w, http.StatusOK, out)
}

// adoption renders what a site would be assigned now. During a rollout that is not the newest release.
func (p *Publisher) adoption(ctx context.Context, site *api.Site) (out hubapi.Adoption, err error) {
	ledger := p.cfg.Controller.Ledger()
	assigned := ledger.Approved()
	err = p.cfg.Sites.VisitSeats(ctx, map[string]bool{site.Name: true}, func(s *sites.Seat) {
		if s.Pin == "" && s.Phase != api.PhaseConnected && s.Phase != api.PhaseAway {
			return // a new agent's first hello takes the site's assignment back
		}
		if a, ok := ledger.Reassign(s, p.cfg.Catalog.Has(s.Pin), assigned, time.Now()); ok {
			assigned = a
		}
	})
	if err != nil {
		return out, err
	}
	if assigned.Release == "" { // the first rollout has not ended
		assigned = assignment.Assignment{Release: p.Newest()}
	}
	for _, release := range assigned.Releases() {
		if !p.cfg.Catalog.Has(release) {
			continue
		}
		rendered, err := p.cfg.Catalog.PreviewFor(ctx, p.cfg.Catalog.Get(release), hubapi.TargetOf(site))
		if err == nil {
			err = catalog.MissingApps(rendered)
		}
		if err != nil {
			return out, err
		}
		apps, err := hubapi.AdoptedApps(rendered, site.Name)
		if err != nil {
			return out, err
		}
		out.Apps = append(out.Apps, slices.DeleteFunc(apps, func(a hubapi.AdoptedApp) bool { return assigned.ReleaseOf(a.Name) != release })...)
	}
	slices.SortFunc(out.Apps, func(a, b hubapi.AdoptedApp) int { return strings.Compare(a.Name, b.Name) })
	return out, nil
}
