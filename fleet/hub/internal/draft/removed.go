package draft

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/atollhq/atoll/fleet/hub/internal/history"
	"github.com/atollhq/atoll/fleet/render"
	"github.com/atollhq/atoll/fleet/repo"
	"github.com/atollhq/atoll/fleet/sites"
)

// removedApps finds the apps that sites have and the new release lacks. Each is removed with the strategy of the last
// release that had it, or with the fleet's strategy if that release is gone.
func (b *builder) removedApps() (map[string]*repo.App, error) {
	unknown := map[string]bool{}
	for app := range b.open.sameContent { // every site may be assigned the removal without having finished it
		unknown[app] = true
	}
	for _, site := range b.diffs {
		for _, app := range site.changed {
			unknown[app] = true
		}
	}
	for _, app := range b.Fleet.Apps {
		delete(unknown, app.Name)
	}
	removed := map[string]*repo.App{}
	for app := range unknown {
		removed[app] = &repo.App{Name: app, Strategy: b.Fleet.Strategy}
	}
	for i, r := range b.Past {
		if len(unknown) == 0 {
			break
		}
		if i > 0 && r.Number == b.Past[i-1].Number {
			continue
		}
		bundles, err := b.State.Bundles(r.Spec.Release)
		if err != nil {
			return nil, err
		}
		if !slices.ContainsFunc(slices.Collect(maps.Keys(unknown)), func(app string) bool { return len(bundles[app]) > 0 }) {
			continue
		}
		fleet, err := b.State.Fleet(r.Spec.Release)
		if errors.Is(err, sites.ErrNotFound) {
			continue
		}
		if err != nil {
			return nil, err
		}
		for _, app := range fleet.Apps {
			if unknown[app.Name] && len(bundles[app.Name]) > 0 {
				removed[app.Name] = app
				delete(unknown, app.Name)
			}
		}
	}
	return removed, nil
}

// CheckMoves refuses an app that takes over objects of an app that the same commit removes, usually because a directory
// was renamed. A site would delete the old app before it knows whether the new one works, and a rollback would leave it
// with neither. newest is the content of the newest release: a pinned site may still have an app removed long ago.
func CheckMoves(fleet *repo.Fleet, plan render.Plan, newest history.Bundles) error {
	var findings repo.Findings
	for _, now := range plan.Apps {
		i := slices.IndexFunc(fleet.Apps, func(a *repo.App) bool { return a.Name == now.Name })
		for _, before := range plan.Apps {
			if before.Change != "removed" || i < 0 || now.Change != "new" && len(newest[before.Name]) == 0 {
				continue
			}
			at := slices.IndexFunc(before.Deleted, func(d render.Removal) bool {
				return slices.Contains(now.Added, d.Object) && (now.Change == "new" || d.Held == "") // objects that a guard keeps are not deleted
			})
			if at < 0 {
				continue
			}
			f := repo.Finding{
				File: fleet.Apps[i].File, Key: "name",
				Text: fmt.Sprintf("app %s has %s of app %s, which goes: shops would be without it until %s works", now.Name, before.Deleted[at].Object, before.Name, now.Name),
				Try:  strings.ReplaceAll("if the app has only moved, write `name: OLD` here; if it is another one, push first without OLD", "OLD", before.Name),
			}
			if now.Change != "new" {
				f.Text = fmt.Sprintf("app %s takes over %s of app %s, which goes: a shop where this fails would have neither", now.Name, before.Deleted[at].Object, before.Name)
				f.Try = fmt.Sprintf("bring what moves into %s under new names first, and remove %s when that works", now.Name, before.Name)
			}
			findings = append(findings, f)
		}
	}
	return findings.Err()
}
