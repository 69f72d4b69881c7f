package draft

import (
	"bytes"
	"cmp"
	"fmt"
	"maps"
	"slices"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/hub/rollout/assignment"
	"github.com/atollhq/atoll/fleet/hub/sites"
	"github.com/atollhq/atoll/fleet/render"
	"github.com/atollhq/atoll/fleet/render/repo"
)

// An app has changed if the release differs from the one before. Sites may still lack earlier changes, but the rollouts
// of those changes see to that.

// findChanged fills in b.before, b.changed, b.edited and b.onlySite.
func (b *builder) findChanged() error {
	err := b.readDefinitions()
	if err != nil {
		return err
	}
	for app := range b.before.Apps {
		if _, exists := b.after.Apps[app]; !exists {
			b.changed[app] = true
		}
	}
	for _, app := range b.Fleet.Apps {
		if b.redefines(app) {
			b.changed[app.Name] = true
		}
	}
	if b.Ledger.Newest() == "" {
		return nil
	}
	err = b.compareSites()
	if err != nil {
		return err
	}
	if len(b.changed) == 0 && len(b.edited) == 1 {
		b.onlySite = slices.Collect(maps.Keys(b.edited))[0]
		return nil
	}
	b.redefined = maps.Clone(b.changed)
	for _, apps := range b.edited {
		b.change(apps...)
	}
	return nil
}

func (b *builder) change(apps ...string) {
	for _, app := range apps {
		b.changed[app] = true
	}
}

// readDefinitions fills in b.before. An older hub stored no definitions with its releases, so the previous release may
// have to be rendered again.
func (b *builder) readDefinitions() (err error) {
	previous := b.Ledger.Newest()
	b.before, err = b.State.Definitions(previous)
	if err != nil || b.before != nil {
		return err
	}
	b.before = &Definitions{}
	if previous == "" {
		return nil
	}
	cohorts, err := b.State.Cohorts(previous)
	if err != nil {
		return err
	}
	rendered, err := b.State.Render(previous, nil)
	if err == nil {
		b.before = define(b.previousFleet(), rendered, cohorts)
		return nil
	}
	b.warnings = append(b.warnings, fmt.Errorf("all apps count as changed, because %s cannot be rendered: %w", previous, err))
	bundles, err := b.State.Bundles(previous)
	b.change(slices.Collect(maps.Keys(bundles))...)
	return err
}

// previousFleet returns the repository at the previous release, or an empty one if that cannot be read.
func (b *builder) previousFleet() *repo.Fleet {
	if b.previous != nil {
		return b.previous
	}
	fleet, err := b.State.Fleet(b.Ledger.Newest())
	if err != nil {
		b.warnings = append(b.warnings, fmt.Errorf("the files of %s are not known: %w", b.Ledger.Newest(), err))
		fleet = &repo.Fleet{}
	}
	b.previous = fleet
	return fleet
}

// redefines reports whether an app differs whatever the site files say.
func (b *builder) redefines(app *repo.App) bool {
	before, existed := b.before.Apps[app.Name]
	after := b.after.Apps[app.Name]
	// Only a push by the app's owner builds its unused variants, so another owner's push carries the earlier ones
	// forward.
	if app.TeamName() != b.Pusher {
		after.Unused = before.Unused
		b.after.Apps[app.Name] = after
	}
	switch {
	case !existed, before.Placement != after.Placement, conflict(before.Bundles, after.Bundles):
		return true
	case b.Regions:
		return conflict(before.Unused, after.Unused) || (len(before.Bundles)+len(before.Unused) == 0 && len(after.Unused) > 0)
	}
	release, _ := api.SplitRolloutName(b.Parent[app.Name])
	return release > b.Ledger.Newest()
}

// compareSites renders the previous release for the sites at which an app may differ although its definition does not.
func (b *builder) compareSites() error {
	files := b.editedFiles()
	suspects, stranded, known := map[string]bool{}, false, map[wire.Digest]bool{"": true}
	for _, d := range b.before.Apps {
		for _, bundle := range d.Bundles {
			known[bundle] = true
		}
	}
	newBundle := func(a render.AppAt) bool { return !known[a.Digest] && !b.changed[a.App] }
	err := b.State.EachSite(func(s *sites.Seat) {
		stranded = stranded || b.isStranded(s)
		if (files[s.Site] && !assignment.AssignmentOf(s).Empty()) || (!files[s.Site] && slices.ContainsFunc(b.Rendered.Sites[s.Site], newBundle)) {
			suspects[s.Site] = true
		}
	})
	if err != nil {
		return err
	}
	if len(suspects) > 0 {
		b.compareRendered(suspects, files)
	}
	b.compareOtherSites(files)
	if stranded && len(b.changed) == 0 {
		b.changeSettledApps()
	}
	return nil
}

// editedFiles returns the sites whose declaration is new, different or gone.
func (b *builder) editedFiles() map[string]bool {
	if b.before.Sites == b.after.Sites {
		return nil
	}
	files := map[string]bool{}
	for _, site := range b.previousFleet().Sites {
		files[site.Name] = true
	}
	for _, site := range slices.Concat(b.Fleet.Sites, b.Fleet.OtherSites) {
		was := b.previousFleet().Site(site.Name)
		files[site.Name] = was == nil || !bytes.Equal(appendInputs(nil, was), appendInputs(nil, site))
	}
	return files
}

func (b *builder) compareRendered(suspects, files map[string]bool) {
	previous, err := b.State.Render(b.Ledger.Newest(), suspects)
	if err != nil { // when in doubt, apps go through their waves
		b.warnings = append(b.warnings, fmt.Errorf("sites cannot be compared with %s: %w", b.Ledger.Newest(), err))
		previous = &render.Result{}
	}
	for site := range suspects {
		switch apps := differingApps(previous.Sites[site], b.Rendered.Sites[site]); {
		case !files[site]:
			b.change(apps...)
		case len(apps) > 0:
			b.edited[site] = apps
		}
	}
}

// differingApps compares two renderings for one site.
func differingApps(before, after []render.AppAt) (apps []string) {
	gone := make(map[string]render.AppAt, len(before))
	for _, a := range before {
		gone[a.App] = a
	}
	for _, a := range after {
		was, had := gone[a.App]
		if a.Digest != "" && (!had || was.Digest != a.Digest || (was.Unfit == "") != (a.Unfit == "") || valuesOf(was) != valuesOf(a)) {
			apps = append(apps, a.App)
		}
		delete(gone, a.App)
	}
	return slices.AppendSeq(apps, maps.Keys(gone))
}

// compareOtherSites finds the edits of regions' sites. A parent does not render for those, so it compares their files
// alone.
func (b *builder) compareOtherSites(files map[string]bool) {
	for _, site := range b.Fleet.OtherSites {
		if !files[site.Name] {
			continue
		}
		was := cmp.Or(b.previousFleet().Site(site.Name), b.Mirror(site.Name))
		if was == nil { // a new site gets the approved apps
			continue
		}
		for _, app := range b.Fleet.Apps {
			if b.inputsOf(app, was) != b.inputsOf(app, site) {
				b.edited[site.Name] = append(b.edited[site.Name], app.Name)
			}
		}
	}
}

func (b *builder) inputsOf(app *repo.App, site *repo.Site) string {
	cohorts := b.Cohorts.Of(site.Name, site.Labels)
	if !app.Wants(site.Labels, cohorts) {
		return ""
	}
	values := &repo.Site{Variables: b.Fleet.ValuesFor(app, site.Labels, site.Variables)}
	return string(appendInputs(fmt.Append(nil, app.OverlaysFor(site.Labels, cohorts)), values))
}

// isStranded reports whether a site is ahead of a restored hub, and no rollout is going to assign the site anything.
func (b *builder) isStranded(s *sites.Seat) bool {
	return assignment.Ahead(s) && assignment.Eligible(s) && !slices.ContainsFunc(b.Ledger.Active, func(r *assignment.Rollout) bool {
		return !r.IsEmpty() && !r.Policy.Hold && !r.AssignedIn(assignment.AssignmentOf(s))
	})
}

// changeSettledApps is for a commit that changes nothing while some sites are stranded. It counts the pusher's settled
// apps as changed, so that their rollouts take those sites back to what the hub has, in waves.
func (b *builder) changeSettledApps() {
	for _, app := range b.Fleet.Apps {
		if current := b.Ledger.CurrentRollout(app.Name); app.TeamName() == b.Pusher && (current == nil || current.Approves()) {
			b.changed[app.Name] = true
		}
	}
}
