package draft

import (
	"cmp"
	"maps"
	"slices"

	"github.com/atollhq/atoll/fleet/hub/rollout/assignment"
	"github.com/atollhq/atoll/fleet/render/repo"
)

// kin is what the apps of one rollout have in common, besides their strategy.
type kin struct {
	Repeats *assignment.Rollout // has stopped the same content
	Behind  *assignment.Rollout // must finish first
	owner   string              // the team whose apps these are
	parent  string              // at a region, the parent's rollout
	// scope separates apps with different windows and freezes, so that the waves of an exempt app do not wait for a
	// frozen one. See schedule.Set.Scope.
	scope string
}

// group drafts a rollout for each set of changed apps that can move together. Removing an app is a change like any other.
func (b *builder) group() (drafts []*Draft, err error) {
	for _, app := range b.changedApps() {
		name := app.Name
		k := kin{owner: app.TeamName(), parent: b.Parent[name], scope: b.Windows.Scope(ruleName(app))}
		k.Repeats, err = b.stopOf(name)
		if err != nil {
			return nil, err
		}
		shares := false
		if current := b.Ledger.CurrentRollout(name); app.Strategy.Queue && k.Repeats == nil && b.waitsFor(current, name) {
			k.Behind = current
			shares, err = b.repeats(current, name)
		}
		if err != nil {
			return nil, err
		}
		i := slices.IndexFunc(drafts, func(d *Draft) bool { return d.kin == k && d.Strategy.Same(app.Strategy) })
		if i < 0 {
			drafts, i = append(drafts, &Draft{Strategy: app.Strategy, kin: k, teamSteers: b.Pusher != ""}), len(drafts)
		}
		drafts[i].Apps, drafts[i].sharesContent = append(drafts[i].Apps, name), drafts[i].sharesContent || shares
	}
	return b.withMain(drafts), nil
}

func appOf(fleet *repo.Fleet, name string) *repo.App {
	if i := slices.IndexFunc(fleet.Apps, func(a *repo.App) bool { return a.Name == name }); i >= 0 {
		return fleet.Apps[i]
	}
	return nil
}

// changedApps lists the changed apps. A rollout is named after its first app, so the removed apps come last. Those are
// as the previous release had them, and so are removed in the waves of their old strategy.
func (b *builder) changedApps() []*repo.App {
	apps := slices.DeleteFunc(slices.Clone(b.Fleet.Apps), func(app *repo.App) bool { return !b.changed[app.Name] })
	for _, name := range slices.Sorted(maps.Keys(b.changed)) {
		if _, exists := b.after.Apps[name]; !exists {
			apps = append(apps, cmp.Or(appOf(b.previousFleet(), name), &repo.App{Name: name, Strategy: b.Fleet.Strategy}))
		}
	}
	return apps
}

// waitsFor reports whether a change with overlap: queue has to wait for the app's current rollout. A commit that
// reverts that rollout's change does not wait, or all sites would first get what the author has just taken back.
func (b *builder) waitsFor(current *assignment.Rollout, app string) bool {
	// A rollout that is done in a region may still be in progress at the parent. The parent may undo it, so it has to
	// stay current.
	return current != nil && (current.InProgress() || (b.Parent[app] != "" && current.Approves())) && !b.reverts[app]
}

// withMain moves to the end the draft that gets the release's name: that of the platform's apps with the fleet's
// strategy, or else an empty one.
func (b *builder) withMain(drafts []*Draft) []*Draft {
	var main *Draft
	for _, d := range drafts {
		fits := d.owner == "" && d.Repeats == nil && d.Strategy.Same(b.Fleet.Strategy)
		if d.parent != "" && d.parent != b.Seed && b.Ledger.Newest() != "" {
			// The parent has this change under another name, and uses this release's name for another change.
			continue
		}
		if fits && (main == nil || d.parent > main.parent || (d.parent == main.parent && main.Behind != nil && d.Behind == nil)) {
			main = d
		}
	}
	main = cmp.Or(main, &Draft{})
	main.main = true
	return append(slices.DeleteFunc(drafts, func(d *Draft) bool { return d == main }), main)
}

// addCandidates gives a draft the sites at which its apps change. Some sites may be trying the same content already,
// from the rollout that the draft replaces. They are added too, or the first waves could be empty and pass at once.
func (b *builder) addCandidates(d *Draft) {
	d.knownFailures = map[string][]string{}
	for _, site := range b.diffs {
		candidate, changes, member := site.Candidate, false, false
		for _, app := range site.apps {
			if !slices.Contains(d.Apps, app.name) {
				continue
			}
			changes = changes || app.changes || (d.Behind != nil && app.awaited)
			member = member || changes || app.trying
			candidate.Tries, candidate.Untried = candidate.Tries || app.exposed, candidate.Untried || app.untried
			if app.failed && (!app.trying || d.Repeats != nil) {
				d.knownFailures[site.Name] = append(d.knownFailures[site.Name], app.name)
			}
		}
		if member {
			candidate.Has, candidate.Postponed = !changes, slices.Contains(site.postponed, d.scope)
			d.candidates = append(d.candidates, candidate)
		}
	}
}

// complete records what a draft takes over, and draws its waves.
func (b *builder) complete(d *Draft) error {
	remains := func(app string) bool { return appOf(b.Fleet, app) != nil }
	d.change = b.Ledger.TakeOver(assignment.Change{
		Team:    d.owner,
		Follows: b.Ledger.Newest(), Queued: d.Behind != nil, SharesContent: d.sharesContent, Parent: d.parent,
		Removes: len(d.Apps) > 0 && !slices.ContainsFunc(d.Apps, remains),
	}, d.Apps)
	if d.Repeats != nil {
		d.stop = b.Ledger.StopOf(d.Repeats, d.Apps[0])
	}
	if len(d.Apps) == 0 && b.onlySite != "" {
		d.change.Site, d.assessed = b.onlySite, slices.Sorted(slices.Values(b.edited[b.onlySite]))
		d.members, d.wave = []string{b.onlySite}, map[string]int{b.onlySite: 0}
		return nil
	}
	b.addCandidates(d)
	if len(d.Apps) > 0 {
		d.spec = b.protectedSpec(d.Strategy, len(d.candidates))
	}
	return d.fillWaves(b.Seed)
}
