package draft

import (
	"fmt"
	"slices"
	"strings"

	"github.com/atollhq/atoll/fleet/hub/rollout/assignment"
	"github.com/atollhq/atoll/fleet/render"
	"github.com/atollhq/atoll/fleet/render/repo"
)

// CheckMoves refuses an app that takes over objects of an app that the same commit removes, usually because a directory
// was renamed. A site would delete the old app before it knows whether the new one works, and a rollback would leave it
// with neither.
//
// A pinned site may still have an app that was removed long ago. newest, the content of the newest release, tells such
// an app from one that this commit removes.
func CheckMoves(fleet *repo.Fleet, plan render.Plan, newest assignment.Bundles) error {
	var findings repo.Findings
	for _, now := range plan.Apps {
		i := slices.IndexFunc(fleet.Apps, func(a *repo.App) bool { return a.Name == now.Name })
		for _, before := range plan.Apps {
			if before.Change != "removed" || i < 0 || (now.Change != "new" && len(newest[before.Name]) == 0) {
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
