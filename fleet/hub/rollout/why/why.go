// Package why explains why a site, or one of its apps, is not on the newest release. It answers `atoll fleet why` and
// the dashboard.
package why

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"time"

	"k8s.io/apiserver/pkg/authentication/user"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/hubapi"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/hub/access/auth"
	"github.com/atollhq/atoll/fleet/hub/objects"
	"github.com/atollhq/atoll/fleet/hub/release/catalog"
	"github.com/atollhq/atoll/fleet/hub/rollout/assignment"
	"github.com/atollhq/atoll/fleet/hub/route"
	"github.com/atollhq/atoll/fleet/hub/sites"
	"github.com/atollhq/atoll/fleet/render/repo"
	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/pkg/config"
)

var errNoApp = errors.New("there is no such app")

// Service gathers the facts about a site. It works only on the leader.
type Service struct {
	Sites   *sites.Store
	Objects *objects.Client
	Catalog *catalog.Catalog
	Ledger  func() *assignment.Ledger
}

// Routes returns the route of `atoll fleet why`.
func (s *Service) Routes(gate *auth.Gate) []route.Route {
	return []route.Route{{
		Pattern: "GET /v1/fleet/why", Name: "explainSite",
		Summary: "Explain why a site is not on the newest release",
		Query: []route.Param{
			{Name: "site", Summary: "The site", Required: true},
			{Name: "app", Summary: "Explain only this app"},
		},
		Caller: route.RBACOrTeam("get", "sites/apps"), Scope: route.PerSite, Leader: true, Region: route.Relay,
		Handler: route.JSON(s.handler(gate)),
	}}
}

func (s *Service) handler(gate *auth.Gate) route.Func[*hubapi.Why] {
	return func(r *http.Request, who user.Info) (*hubapi.Why, error) {
		site, app := r.URL.Query().Get("site"), r.URL.Query().Get("app")
		if err := gate.MaySeeSite(who, site); err != nil {
			return nil, route.Fail(http.StatusForbidden, err)
		}
		f, err := s.read(r.Context(), site)
		if errors.Is(err, sites.ErrNotFound) {
			return nil, route.Fail(http.StatusNotFound, remedy.Wrap(fmt.Errorf("there is no site %q", site), "see atoll fleet site list"))
		}
		var answer hubapi.Why
		if scope := gate.Scope(who); err == nil && scope.TeamView(f.object.Labels) {
			answer, err = s.answerTeam(r.Context(), scope, f, app)
		} else if err == nil {
			answer, err = s.answer(r.Context(), f, app)
		}
		switch {
		case errors.Is(err, errNoApp):
			return nil, route.Fail(http.StatusNotFound, err)
		case err != nil:
			return nil, err
		default:
			return &answer, nil
		}
	}
}

// answer explains one app, or the whole site for "". Errors: errNoApp.
func (s *Service) answer(ctx context.Context, f *facts, app string) (out hubapi.Why, err error) {
	if f.untargeted = ""; app != "" && !f.has(app) {
		f.untargeted, err = s.whyUntargeted(ctx, f, app)
	}
	out = f.explain(app)
	out.Why += f.metrics(app, out.Why)
	return out, err
}

// Explainer is a ui.Explainer.
func (s *Service) Explainer(ctx context.Context, site *api.Site, reported []wire.AppStatus, forTeam bool) (func(app string) string, error) {
	f, err := s.gather(ctx, site, reported)
	if err != nil {
		return nil, err
	}
	if forTeam {
		f.hidePlatform()
	}
	return func(app string) string { return f.explain(app).Why }, nil
}

// read reads the facts about a site. Errors: sites.ErrNotFound.
func (s *Service) read(ctx context.Context, name string) (*facts, error) {
	site, err := s.Sites.Get(ctx, name)
	if err != nil {
		return nil, err
	}
	reported, err := s.Sites.Apps(ctx, name)
	if err != nil {
		return nil, err
	}
	return s.gather(ctx, site, reported)
}

func (s *Service) gather(ctx context.Context, site *api.Site, reported []wire.AppStatus) (*facts, error) {
	f := &facts{object: site, reported: reported, ledger: s.Ledger(), now: time.Now()}
	if err := s.Sites.EachSeat(ctx, map[string]bool{site.Name: true}, func(state *sites.Seat) { f.site = state }); err != nil {
		return nil, err
	}
	if f.site == nil {
		return nil, sites.ErrNotFound // deleted a moment ago
	}
	f.pinMissing = f.site.Pin != "" && !s.Catalog.Has(f.site.Pin)
	read := map[string]*api.Release{} // the dashboard asks about every app
	f.release = func(name string) *api.Release {
		if _, known := read[name]; !known && name != "" {
			read[name], _ = s.Objects.Release(ctx, name) // without it the answer is only less specific
		}
		return read[name]
	}
	f.newest = f.release(f.ledger.Newest())
	return f, nil
}

// whyUntargeted says why a site does not get an app, or "" if the newest release brings it. Errors: errNoApp.
func (s *Service) whyUntargeted(ctx context.Context, f *facts, app string) (string, error) {
	var apps []*repo.App
	newest := f.ledger.Newest()
	if newest != "" {
		fleet, err := s.Catalog.Fleet(ctx, newest)
		if err != nil {
			return "", err
		}
		apps = fleet.Apps
	}
	cohorts, err := s.Catalog.Cohorts(ctx, newest)
	if err != nil {
		return "", err
	}
	return untargeted(apps, f.site, cohorts.Of(f.site.Site, f.site.Labels), app)
}

func untargeted(apps []*repo.App, s *sites.Seat, cohorts []string, app string) (string, error) {
	var names []string
	for _, a := range apps {
		switch {
		case a.Name != app:
			names = append(names, a.Name)
		case a.Wants(s.Labels, cohorts):
			return "", nil
		case !a.Permits(s.Labels):
			return fmt.Sprintf("the site does not get %s: the app requires %s, and the site has %s", app, a.Require, repo.ExcludingLabels(a.Require, s.Labels)), nil
		default:
			return fmt.Sprintf("the site does not get %s: no target of the app selects it", app), nil
		}
	}
	err := fmt.Errorf("%w as %q", errNoApp, app)
	if near := config.Nearest(app, names); near != "" {
		return "", remedy.Wrap(err, "did you mean --app %s?", near)
	}
	return "", remedy.Wrap(err, "see atoll fleet app list")
}
