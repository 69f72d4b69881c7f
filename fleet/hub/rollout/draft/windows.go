package draft

import (
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/atollhq/atoll/fleet/hub/rollout"
	"github.com/atollhq/atoll/fleet/hub/rollout/schedule"
	"github.com/atollhq/atoll/fleet/hub/sites"
	"github.com/atollhq/atoll/fleet/internal/window"
	"github.com/atollhq/atoll/fleet/render/repo"
	"github.com/atollhq/atoll/internal/prose"
)

// timing counts, for the plan, when the sites that a release changes can activate the apps of one scope.
type timing struct {
	scope    string
	apps     []string
	ruleName string // of any of the apps
	openings schedule.Openings

	open, waiting, postponed, held int
	lastOpens                      time.Time // of the waiting sites' next windows
	noZone                         int       // among the sites with a schedule
}

func ruleName(app *repo.App) string { return window.AppName(app.TeamName(), app.Name) }

// newTimings groups the changed apps by their windows and freezes.
func (b *builder) newTimings() (all []*timing) {
	for _, app := range b.changedApps() {
		scope := b.Windows.Scope(ruleName(app))
		i := slices.IndexFunc(all, func(t *timing) bool { return t.scope == scope })
		if i < 0 {
			all, i = append(all, &timing{scope: scope, ruleName: ruleName(app), openings: schedule.Openings{Now: b.Now}}), len(all)
		}
		all[i].apps = append(all[i].apps, app.Name)
	}
	return all
}

// postponedScopes counts a site in each timing whose apps change there.
func (b *builder) postponedScopes(s *sites.Seat, diffs []appDiff) (scopes []string) {
	for _, t := range b.timings {
		if !slices.ContainsFunc(diffs, func(a appDiff) bool { return a.changes && slices.Contains(t.apps, a.name) }) {
			continue
		}
		late := b.postponed(s, t)
		if late {
			scopes = append(scopes, t.scope)
		}
	}
	return scopes
}

// postponed records when a site can activate the release, and reports whether that is too late to make it a canary.
func (b *builder) postponed(s *sites.Seat, t *timing) bool {
	zone := s.TimeZone
	if declared := b.Fleet.Site(s.Site); declared != nil {
		zone = declared.TimeZone
	}
	site := b.Windows.For(s.Labels, zone).ForApp(t.ruleName)
	if site != nil && zone == "" {
		t.noZone++
	}
	switch {
	case s.Hold != nil:
		t.held++
		return true
	case t.openings.OpensWithin(site, 0), len(s.States) == 0:
		t.open++
	case t.openings.OpensWithin(site, rollout.LongestWait):
		t.waiting++
		if next := t.openings.Next(site); next.After(t.lastOpens) {
			t.lastOpens = next
		}
	default:
		t.postponed++
		return true
	}
	return false
}

func (t *timing) print(out io.Writer, nameApps bool) {
	if nameApps {
		fmt.Fprintf(out, "\n%s can activate %s now\n", prose.Count(t.open, "site"), prose.Some(t.apps, maxNamedApps))
	} else if t.waiting+t.postponed+t.held+t.noZone > 0 {
		fmt.Fprintf(out, "\n%s can activate now\n", prose.Count(t.open, "site"))
	}
	line := func(n int, format string, args ...any) {
		if n > 0 {
			fmt.Fprintf(out, "%s: %s\n", prose.Count(n, "site"), fmt.Sprintf(format, args...))
		}
	}
	line(t.waiting, "waiting for a window; the last one opens %s", t.lastOpens.UTC().Format("Mon 2 Jan 15:04 UTC"))
	line(t.postponed, "no window within a week; waves pass on the results of other sites")
	line(t.held, "on hold at the site; waves pass on the results of other sites")
	line(t.noZone, "no time zone, so windows apply in UTC; set timeZone")
}
