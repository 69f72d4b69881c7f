package ui

import (
	"context"
	"io/fs"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/hubapi/alertapi"
	"github.com/atollhq/atoll/fleet/hub/access"
	"github.com/atollhq/atoll/fleet/hub/access/teamview"
	"github.com/atollhq/atoll/fleet/hub/admit"
	"github.com/atollhq/atoll/fleet/hub/dashboard"
	"github.com/atollhq/atoll/fleet/render/repo"
)

const (
	// composedList is the hub's own list of the commits in a composed one.
	composedList = repo.TeamsFolder + "/commits.json"
	// teamFleetIdle is how long a model outlives the last request of its users.
	teamFleetIdle = 5 * time.Minute
)

// TeamAlerts are the alerts of one user who is in a team.
type TeamAlerts interface {
	dashboard.Alerts
	Summary(func(labels map[string]string) bool) alertapi.Summary
}

// teamFleets has one model of the dashboard for each scope with teams that is in use.
type teamFleets struct {
	mu      sync.Mutex
	byScope map[string]*teamFleet
}

type teamFleet struct {
	used time.Time // guarded by teamFleets.mu

	mu       sync.Mutex
	fleet    *dashboard.Fleet
	revision int64                        // of the whole fleet's model, as of the last refresh
	version  int64                        // of the sites, likewise
	rows     map[*api.Site]dashboard.Site // a site that changes gets a new pointer
}

func (all *teamFleets) of(scope access.Scope, started time.Time) *teamFleet {
	all.mu.Lock()
	defer all.mu.Unlock()
	maps.DeleteFunc(all.byScope, func(_ string, f *teamFleet) bool { return time.Since(f.used) > teamFleetIdle })
	key := scope.String()
	if all.byScope[key] == nil {
		// The model takes its first reading of the clock for the start of the hub.
		first := true
		clock := func() time.Time {
			if first {
				first = false
				return started
			}
			return time.Now()
		}
		all.byScope[key] = &teamFleet{fleet: dashboard.NewFleet(clock), revision: -1}
	}
	all.byScope[key].used = time.Now()
	return all.byScope[key]
}

// teamView brings a scope's model up to date. Requests drive that, so teams without an open page cost nothing.
func (b *Backend) teamView(ctx context.Context, scope access.Scope) (*dashboard.TeamView, error) {
	f, alerts := b.teams.of(scope, b.started), b.cfg.TeamAlerts(scope)
	view := &dashboard.TeamView{
		Names: strings.Join(scope.Teams(), ", "), Only: scope.TeamOnly(), Fleet: f.fleet, Backend: teamBackend{b, scope}, Alerts: alerts,
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	revision := b.fleet.Revision()
	if revision == f.revision && b.cfg.Sites.Seen() == f.version {
		return view, nil
	}
	known, version := b.cfg.Sites.AllRemembered()
	rows := make(map[*api.Site]dashboard.Site, len(f.rows))
	for _, site := range known {
		row, ok := f.rows[site]
		if !ok && scope.SeesSite(site.Labels) {
			own, err := teamview.Site(ctx, b.cfg.Sites, scope, site)
			if err != nil {
				return nil, err
			}
			row, ok = siteView(own), true
			row.NoRelease = site.Status.Current == "" && own.Status.Current == ""
		}
		if ok {
			rows[site] = row
		}
	}
	f.rows, f.revision, f.version = rows, revision, version
	f.fleet.Replace(slices.Collect(maps.Values(rows)))
	f.fleet.SetBoard(b.teamBoard(scope))
	f.fleet.SetAlerts(alerts.Summary)
	return view, nil
}

func (b *Backend) teamBoard(scope access.Scope) (rollouts []dashboard.Rollout, releases []dashboard.Release, apps []dashboard.App) {
	for _, r := range cached[*api.Rollout](b.board) {
		if !scope.SeesTeam(r.Labels[api.LabelTeam]) {
			continue
		}
		view, promoted, resumed := rolloutView(r), specAfter(r, dashboard.StepPromote), specAfter(r, dashboard.StepResume)
		switch {
		case scope.Anywhere(access.Operate): // the ordinary grant may allow more
		case len(view.Owns) == 0 || admit.MayTeamSteer(scope, r, r.Spec) != nil:
			view.Refused = view.Steps()
		case admit.MayTeamSteer(scope, r, resumed) != nil:
			view.Refused = []string{dashboard.StepResume}
		case admit.MayTeamSteer(scope, r, promoted) != nil:
			view.Refused = []string{dashboard.StepPromote}
		}
		rollouts = append(rollouts, view)
	}
	for _, r := range b.board.releases.all() {
		releases = append(releases, teamRelease(scope, r))
	}
	for _, a := range cached[*api.App](b.board) {
		if scope.SeesTeam(a.Labels[api.LabelTeam]) {
			apps = append(apps, appView(a))
		}
	}
	return rollouts, releases, apps
}

// teamRelease keeps the name of a release that somebody else has pushed, because the team's rollouts refer to it.
func teamRelease(scope access.Scope, r dashboard.Release) dashboard.Release {
	if !scope.SeesTeam(r.Team) {
		return dashboard.Release{Name: r.Name, Number: r.Number, At: r.At, Apps: r.Apps, Title: "A push outside your team"}
	}
	r.Commits = slices.DeleteFunc(slices.Clone(r.Commits), func(c dashboard.Commit) bool { return !scope.SeesTeam(c.Source) })
	return r
}

// teamBackend is the Backend of one user who is in a team. The dashboard has checked a site against the user's model.
type teamBackend struct {
	*Backend
	scope access.Scope
}

// Site implements dashboard.Backend.
func (t teamBackend) Site(ctx context.Context, name string) (*dashboard.SiteDetail, error) {
	return t.site(ctx, name, t.scope)
}

// App implements dashboard.Backend.
func (t teamBackend) App(ctx context.Context, name string) (*dashboard.AppDetail, []dashboard.AppAt, error) {
	detail, at, err := t.Backend.App(ctx, name)
	if err != nil {
		return nil, nil, err
	}
	if !t.scope.SeesTeam(detail.Team) {
		return nil, nil, dashboard.ErrNotFound
	}
	return detail, slices.DeleteFunc(at, func(a dashboard.AppAt) bool {
		site, ok := t.cfg.Sites.Remembered(a.Site)
		return !ok || !t.scope.SeesApp(site.Labels, name)
	}), nil
}

// teamChanges compares the directories of a user's teams in two composed commits. before may be nil.
func teamChanges(teams []string, before, after fs.FS) (files []dashboard.Change, more int, err error) {
	for _, team := range teams {
		changes, omitted, err := dashboard.Compare(repo.TeamFiles(before, team), repo.TeamFiles(after, team))
		if err != nil {
			return nil, 0, err
		}
		for _, c := range changes {
			if len(teams) > 1 {
				c.Path = team + "/" + c.Path
			}
			files = append(files, c)
		}
		more += omitted
	}
	return files, more, nil
}
