package hub

import (
	"context"
	"errors"
	"fmt"
	"net/http"

	"k8s.io/apiserver/pkg/authentication/user"

	"github.com/atollhq/atoll/fleet/access"
	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/hub/internal/httpjson"
	"github.com/atollhq/atoll/fleet/internal/prose"
	"github.com/atollhq/atoll/fleet/render"
	"github.com/atollhq/atoll/fleet/repo"
	"github.com/atollhq/atoll/fleet/sites"
)

// TargetOf is a site as it is rendered for.
func TargetOf(s *api.Site) render.Site { return targetOf(s) }

func (p *parts) renderedRoutes(mux *http.ServeMux) {
	mux.Handle("GET /v1/releases/{release}/rendered", p.forward.ToLeader(p.gate.Require("get", "releases", func(w http.ResponseWriter, r *http.Request, who user.Info) {
		site := r.URL.Query().Get("site")
		if site != "" { // with its variables
			if err := p.gate.MaySite(who, access.View, site); err != nil {
				httpjson.WriteProblem(w, http.StatusForbidden, err)
				return
			}
		}
		out, err := p.releases.look(r.Context(), r.PathValue("release"), site, r.URL.Query().Get("app"))
		switch {
		case errors.Is(err, sites.ErrNotFound):
			httpjson.WriteProblem(w, http.StatusNotFound, err)
		case err != nil:
			httpjson.WriteProblem(w, http.StatusInternalServerError, err)
		default:
			httpjson.Write(w, http.StatusOK, out)
		}
	})))
}

// look renders a release to look at. Nothing of it is kept.
func (r *releases) look(ctx context.Context, name, site, app string) (Rendered, error) {
	rel, before, err := r.lookUp(name)
	if err != nil {
		return Rendered{}, err
	}
	out := Rendered{Release: rel.Name, Commit: rel.Spec.Commit, Before: before}
	var only map[string]bool
	if site != "" {
		if _, err := r.p.sites.Get(ctx, site); err != nil {
			return out, fmt.Errorf("site %s: %w", site, err)
		}
		only = map[string]bool{site: true}
	}
	source, err := r.p.objects.Source(ctx, rel.Spec.Source)
	if err != nil {
		return out, err
	}
	tree, err := r.trees.Tree(ctx, source, rel.Spec.Commit)
	if err != nil {
		return out, fmt.Errorf("open commit %s of %s: %w", prose.ShortCommit(rel.Spec.Commit), rel.Name, err)
	}
	fleet, findings := repo.Load(tree)
	if err := findings.Err(); err != nil {
		return out, fmt.Errorf("read %s: %w", rel.Name, err)
	}
	if err := r.dropUnreleased(ctx, rel.Name, fleet); err != nil {
		return out, err
	}
	to, err := r.targets(ctx, only)
	if err != nil {
		return out, err
	}
	renderer, err := r.renderer(ctx, rel.Name)
	if err != nil {
		return out, err
	}
	made, findings := renderer.Render(ctx, fleet, to, render.Index{})
	if err := errors.Join(findings.Err(), missingApps(made)); err != nil {
		return out, fmt.Errorf("render %s for sites as they are now: %w", rel.Name, err)
	}
	out.Apps, err = made.Views(site, app)
	return out, err
}

// lookUp finds a release and the name of the one before it.
func (r *releases) lookUp(name string) (rel api.Release, before string, err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if name == Newest {
		name = r.last
	}
	rel, ok := r.known[name]
	if !ok {
		return rel, "", fmt.Errorf("release %s: %w", name, sites.ErrNotFound)
	}
	number := int64(-1)
	for _, other := range r.known {
		if n := other.Spec.Number; n < rel.Spec.Number && n > number {
			number, before = n, other.Name
		}
	}
	return rel, before, nil
}
