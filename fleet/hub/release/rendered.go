package release

import (
	"context"
	"errors"
	"fmt"
	"net/http"

	"k8s.io/apiserver/pkg/authentication/user"

	"github.com/atollhq/atoll/fleet/api/hubapi"
	"github.com/atollhq/atoll/fleet/hub/access"
	"github.com/atollhq/atoll/fleet/hub/access/auth"
	"github.com/atollhq/atoll/fleet/hub/release/catalog"
	"github.com/atollhq/atoll/fleet/hub/route"
	"github.com/atollhq/atoll/fleet/hub/route/httpjson"
	"github.com/atollhq/atoll/fleet/hub/sites"
	"github.com/atollhq/atoll/internal/remedy"
)

func (p server) serveRendered(w http.ResponseWriter, r *http.Request, who user.Info) {
	site := r.URL.Query().Get("site")
	adopts := r.URL.Query().Has(hubapi.QueryAdopt)
	if adopts && !mayViewAll(p.gate, who) { // the labels in the request could be those of any site
		httpjson.WriteProblem(w, http.StatusForbidden, fmt.Errorf("%w: adopting a cluster needs a grant for all sites", auth.ErrForbidden))
		return
	}
	if site != "" && !adopts { // the response then includes the site's variables
		if err := p.gate.MaySeeSite(who, site); err != nil {
			httpjson.WriteProblem(w, http.StatusForbidden, err)
			return
		}
	}
	if adopts {
		p.serveAdoption(w, r, who, site)
		return
	}
	scope := access.Everything()
	if !mayViewAll(p.gate, who) {
		scope = p.gate.Scope(who)
	}
	out, err := p.preview(r.Context(), r.PathValue("release"), site, r.URL.Query().Get("app"), scope)
	if err == nil {
		err = p.hideSecrets(r, who, out)
	}
	switch {
	case errors.Is(err, sites.ErrNotFound):
		httpjson.WriteProblem(w, http.StatusNotFound, err)
	case errors.Is(err, auth.ErrForbidden):
		httpjson.WriteProblem(w, http.StatusForbidden, err)
	case err != nil && len(scope.Teams()) > 0: // the text may be about another owner's apps
		route.WriteError(w, route.Conceal(err, p.cfg.Log, "a release is not rendered for a team"))
	case err != nil:
		httpjson.WriteProblem(w, http.StatusInternalServerError, err)
	default:
		out.Limited = site == "" && scope.Bounded()
		httpjson.Write(w, http.StatusOK, out)
	}
}

// hideSecrets goes by the owner of each app, because a team may clone only its own repository.
func (p server) hideSecrets(r *http.Request, who user.Info, out *hubapi.Rendered) error {
	fleet, err := p.cfg.Catalog.SharedFleet(r.Context(), out.Release)
	if err != nil {
		return err
	}
	owners, hideAll := ownersOf(fleet), r.Header.Get(hubapi.HeaderHideSecrets) != ""
	for _, view := range out.Apps {
		if hideAll || !p.mask.mayClone(r.Context(), who, owners[view.App]) {
			p.mask.hideIn(view)
		}
	}
	return nil
}

// sitesOf never returns nil, which would mean all sites.
func (p *Publisher) sitesOf(scope access.Scope) map[string]bool {
	names := map[string]bool{}
	all, _ := p.cfg.Sites.AllRemembered()
	for _, site := range all {
		if scope.SeesSite(site.Labels) {
			names[site.Name] = true
		}
	}
	return names
}

// preview renders a release without storing anything. An empty app means all apps, and an empty site all sites of the
// scope.
func (p *Publisher) preview(ctx context.Context, name, site, app string, scope access.Scope) (*hubapi.Rendered, error) {
	if name == hubapi.Newest {
		name = p.Newest()
	}
	if name == "" {
		return nil, remedy.Wrap(fmt.Errorf("the hub has no release yet: %w", sites.ErrNotFound),
			"push the repository first; `atoll fleet plan` checks it without a release")
	}
	entry := p.cfg.Catalog.Get(name)
	if entry.Name == "" {
		return nil, fmt.Errorf("release %s: %w", name, sites.ErrNotFound)
	}
	var only map[string]bool
	if site != "" {
		if _, err := p.cfg.Sites.Get(ctx, site); err != nil {
			return nil, fmt.Errorf("site %s: %w", site, err)
		}
		only = map[string]bool{site: true}
	} else if scope.Bounded() {
		only = p.sitesOf(scope)
	}
	rendered, err := p.cfg.Catalog.Preview(ctx, entry, only)
	if err == nil && len(scope.Teams()) > 0 {
		rendered, err = p.forTeams(ctx, scope, name, site, rendered)
	}
	if err != nil {
		return nil, err
	}
	if err := catalog.MissingApps(rendered); err != nil {
		return nil, fmt.Errorf("render %s for sites as they are now: %w", name, err)
	}
	out := &hubapi.Rendered{Release: name, Commit: entry.Commit, Before: p.cfg.Catalog.Before(entry.Number)}
	out.HeldBack = rendered.HeldBack(site)
	out.Apps, err = rendered.Views(site, app)
	return out, err
}
