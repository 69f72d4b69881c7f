package draft

import (
	"encoding/json"
	"fmt"
	"maps"
	"slices"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/hub/rollout"
	"github.com/atollhq/atoll/fleet/hub/rollout/assignment"
	"github.com/atollhq/atoll/fleet/hub/sites"
	"github.com/atollhq/atoll/fleet/internal/skew"
	"github.com/atollhq/atoll/fleet/render"
	"github.com/atollhq/atoll/fleet/render/repo"
)

// siteDiff is what a release means for one site.
type siteDiff struct {
	rollout.Candidate
	apps      []appDiff
	postponed []string // the scopes whose apps the site cannot activate soon
}

// appDiff is one changed app at one site.
type appDiff struct {
	name    string
	changes bool // the site gets a different bundle or different values
	failed  bool // the site has already failed with exactly this content
	awaited bool // the site is in the waves of the app's current rollout, which is unfinished
	trying  bool // the site is awaited, and has unapproved content
	exposed bool // the site runs unapproved content, or did until an undo
	untried bool // the site is to get something other than that rollout has for it
}

// diffSites compares each eligible site's assignment with the changed apps.
func (b *builder) diffSites(plan *Plan) error {
	if len(b.changed) == 0 {
		return nil
	}
	apps, unfinished := slices.Sorted(maps.Keys(b.changed)), map[string]*assignment.Rollout{}
	for _, app := range apps {
		if current := b.Ledger.CurrentRollout(app); current != nil && !current.Approves() {
			unfinished[app] = current
			err := b.loadMembers(current)
			if err != nil {
				return err
			}
		}
	}
	upgradeApps, err := b.upgradeApps()
	if err != nil {
		return err
	}
	b.changedAt, b.kept, b.reverts = map[string][]string{}, map[string]bool{}, map[string]bool{}
	b.timings = b.newTimings()
	return b.State.EachSite(func(s *sites.Seat) {
		rendered, ok := b.Rendered.Sites[s.Site]
		if !ok || !assignment.Eligible(s) {
			return
		}
		site := siteDiff{Candidate: b.candidate(s)}
		if s.Outdated {
			site.apps, plan.outdated = b.diffApps(s, rendered, upgradeApps, unfinished), append(plan.outdated, s.Site)
		} else {
			site.apps = b.diffApps(s, rendered, apps, unfinished)
		}
		if len(site.apps) > 0 {
			site.postponed = b.postponedScopes(s, site.apps)
			b.diffs = append(b.diffs, site)
		}
		switch {
		case assignment.Ahead(s) && site.Away:
			plan.MaybeAhead++
		case assignment.Ahead(s):
			plan.Ahead++
		}
	})
}

// upgradeApps lists the changed apps that have a ClusterVersion.
func (b *builder) upgradeApps() (apps []string, err error) {
	for _, v := range b.Rendered.Variants {
		if !b.changed[v.App] || slices.Contains(apps, v.App) {
			continue
		}
		upgrade, err := skew.UpgradeIn(b.Rendered.Bundles[v.Digest])
		if err != nil {
			return nil, fmt.Errorf("read app %s: %w", v.App, err)
		}
		if upgrade.Exists() {
			apps = append(apps, v.App)
		}
	}
	return apps, nil
}

func (b *builder) diffApps(s *sites.Seat, rendered []render.AppAt, apps []string, unfinished map[string]*assignment.Rollout) (diffs []appDiff) {
	changed, failed := changedApps(s, rendered, b.changed), failedApps(s, rendered)
	// The site has rolled these apps back for its trade, and will apply them again with this change. So it belongs to
	// their waves, and its result counts.
	reapplied := b.Ledger.Reapplied(s, func(app string) bool { return slices.Contains(changed, app) })
	for _, app := range apps {
		d := appDiff{name: app, failed: slices.Contains(failed, app) && !slices.Contains(reapplied, app)}
		d.changes = slices.Contains(changed, app) || slices.Contains(reapplied, app) || b.Ledger.Unreleased(s, app)
		has := s.Unfit[app] == "" && slices.ContainsFunc(s.Apps, func(a sites.ToldApp) bool { return a.App == app })
		if slices.Contains(changed, app) {
			b.changedAt[app] = append(b.changedAt[app], s.Site)
		} else if has {
			b.kept[app] = true
		}
		if current := unfinished[app]; current != nil {
			_, d.awaited = current.Wave[s.Site]
			d.trying = d.awaited && has && b.Ledger.Unapproved(s.ReleaseOf(app), app)
			// A site that has only staged the content is not exposed to it.
			d.exposed = (d.trying || !current.GivenAt(s).IsZero()) && !current.KeptBack(s)
			d.untried = d.changes && b.untried(s, rendered, app)
			if soFar, seen := b.reverts[app]; d.awaited && !current.AppAssignedIn(assignment.AssignmentOf(s), app) {
				b.reverts[app] = (soFar || !seen) && !d.changes
			}
		}
		if d.changes || d.failed || d.awaited {
			diffs = append(diffs, d)
		}
	}
	return diffs
}

// untried reports whether a site is to get another variant or other values of an app than in the previous release.
func (b *builder) untried(s *sites.Seat, rendered []render.AppAt, app string) bool {
	before := b.before.Apps[app]
	known := false
	if i := slices.IndexFunc(rendered, func(a render.AppAt) bool { return a.App == app }); i >= 0 {
		for _, bundle := range before.Bundles {
			known = known || bundle == rendered[i].Digest
		}
	}
	if !known || slices.Contains(b.edited[s.Site], app) {
		return true
	}
	if before.Placement == b.after.Apps[app].Placement {
		return false
	}
	was, is := appOf(b.previousFleet(), app), appOf(b.Fleet, app)
	return was == nil || !maps.EqualFunc(b.previousFleet().ValuesFor(was, s.Labels, nil), b.Fleet.ValuesFor(is, s.Labels, nil),
		func(x, y repo.Given) bool { return x.Value == y.Value })
}

// changedApps lists those of some apps that are added, changed or removed at a site. For a site that is ahead of the
// hub, that is all of them.
func changedApps(s *sites.Seat, rendered []render.AppAt, among map[string]bool) []string {
	hasValues, ahead := s.ValuesMatcher(), assignment.Ahead(s)
	differs := func(a render.AppAt, had wire.Digest) bool {
		keeps := a.Unfit != "" || a.Digest == "" // the site keeps what it has
		return among[a.App] && !keeps && (ahead || had != a.Digest || !hasValues(a.App, a.Variables))
	}
	var changed []string
	if !ahead && slices.EqualFunc(s.Apps, rendered, func(had sites.ToldApp, a render.AppAt) bool { return had.App == a.App }) {
		// Nearly every site keeps its list of apps, and needs no map.
		for i, a := range rendered {
			if differs(a, s.Apps[i].Bundle) {
				changed = append(changed, a.App)
			}
		}
		return changed
	}
	assigned := make(map[string]wire.Digest, len(s.Apps))
	if ahead {
		for _, st := range s.States {
			assigned[st.App] = st.Wanted
		}
	}
	for _, a := range s.Apps {
		assigned[a.App] = a.Bundle
	}
	for _, a := range rendered {
		if differs(a, assigned[a.App]) {
			changed = append(changed, a.App)
		}
		delete(assigned, a.App)
	}
	return slices.DeleteFunc(slices.AppendSeq(changed, maps.Keys(assigned)), func(app string) bool { return !among[app] })
}

// failedApps lists the apps that have failed at a site with the very bundle and values that it is to get. The site will
// not try them again.
func failedApps(s *sites.Seat, rendered []render.AppAt) []string {
	var out []string
	for _, st := range s.States {
		switch assignment.AppVerdict(st, true) {
		case rollout.RolledBack, rollout.Failed, rollout.Failing:
			if s.Unfit[st.App] == "" && slices.ContainsFunc(rendered, func(a render.AppAt) bool {
				return a.App == st.App && a.Digest == st.Wanted && s.ValuesMatcher()(a.App, a.Variables)
			}) {
				out = append(out, st.App)
			}
		}
	}
	return out
}

// valuesOf encodes an app's variable values as JSON.
func valuesOf(a render.AppAt) string {
	if len(a.Variables) == 0 {
		return ""
	}
	data, _ := json.Marshal(a.Variables) // strings, numbers and booleans always encode
	return string(data)
}
