package draft

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/hub/rollout/assignment"
	"github.com/atollhq/atoll/fleet/hub/sites"
	"github.com/atollhq/atoll/fleet/render"
	"github.com/atollhq/atoll/fleet/render/repo"
)

var both = map[string]bool{"menu": true, "pos": true}

// A site does not try again what it has rolled back, unless the bundle or the values change.
func TestFailedApps(t *testing.T) {
	site := &sites.Seat{
		Own: "{}", Apps: []sites.ToldApp{{App: "menu", Bundle: "m1"}, {App: "pos", Bundle: "p2"}},
		States: []sites.AppState{
			{App: "menu", Bundle: "m1", Wanted: "m1", State: wire.StateHealthy},
			{App: "pos", Bundle: "p1", Wanted: "p2", State: wire.StateRolledBack},
		},
	}
	next := []render.AppAt{{App: "menu", Digest: "m2"}, {App: "pos", Digest: "p2"}}
	if changed, failed := changedApps(site, next, both), failedApps(site, next); !slices.Equal(changed, []string{"menu"}) || !slices.Equal(failed, []string{"pos"}) {
		t.Errorf("changed: %v; failed before: %v", changed, failed)
	}
	for _, fix := range []render.AppAt{{App: "pos", Digest: "p3"}, {App: "pos", Digest: "p2", Variables: map[string]any{"lanes": int64(6)}}} {
		if failed := failedApps(site, []render.AppAt{fix}); len(failed) > 0 {
			t.Errorf("a fix has failed before it was tried: %v", failed)
		}
	}
}

// With a misspelt cohort no site would try the release, and the plan says so.
func TestPlanWarnsOfAnEmptyWave(t *testing.T) {
	s := repo.Strategy{Waves: []repo.Wave{{Name: "lab", Cohort: "lba", Approval: true}, {Name: "canary", Count: 1}, {Name: "last", Cohort: "lsat", Approval: true}}}
	var out strings.Builder
	printWaves(&out, []*Draft{{Strategy: s, members: []string{"a"}, wave: map[string]int{"a": 1}, Apps: []string{"pos"}}})
	for _, want := range []string{
		"warning: wave lab takes no site, and waits for your approval: none of lba gets anything new of pos\n",
		"warning: wave last takes no site: none of lsat gets anything new of pos\n",
	} {
		if text := out.String(); strings.Count(text, "warning") != 2 || !strings.Contains(text, want) {
			t.Errorf("%s\nlacks %s", text, want)
		}
	}
}

// After a restore the hub does not know what some sites run. The next release replaces that in waves, and says so.
func TestAReleaseAfterARestore(t *testing.T) {
	d := func(s string) wire.Digest { return wire.DigestOf([]byte(s)) }
	s := &sites.Seat{
		Generation: 5, Accepted: 5, Own: "{}", Apps: []sites.ToldApp{{App: "pos", Bundle: d("1")}},
		States: []sites.AppState{{App: "menu", Bundle: d("m"), Wanted: d("m")}, {App: "pos", Bundle: d("2"), Wanted: d("2")}},
	}
	for accepted, want := range map[int64][]string{5: nil, 6: {"pos", "menu"}} {
		s.Accepted = accepted
		if other := changedApps(s, []render.AppAt{{App: "pos", Digest: d("1")}}, both); !slices.Equal(other, want) {
			t.Errorf("it has %d: %v is new for it, not %v", accepted, other, want)
		}
	}
	var out strings.Builder
	(&Plan{Ahead: 3, MaybeAhead: 5}).Print(&out)
	if !strings.Contains(out.String(), "warning: 3 sites have what was released after the backup") || !strings.Contains(out.String(), "warning: 5 sites cannot be reached, and may have") {
		t.Error(out.String())
	}
}

// No app may take over the objects of an app that the same commit removes: where it fails, both would be lost.
func TestMovedObjects(t *testing.T) {
	fleet := &repo.Fleet{Apps: []*repo.App{{Name: "till", File: "till/app.yaml"}}}
	const deployment = "Deployment/shop/printer"
	for _, row := range []struct {
		name, change, held string
		last               assignment.Bundles
		want               string
	}{
		{"another name", "new", "", assignment.Bundles{"printer": {"1"}}, "write `name: printer` here"},
		{"merged", "changed", "", assignment.Bundles{"printer": {"1"}}, "bring what moves into till under new names first, and remove printer when that works"},
		{"a namespace that stays", "changed", "guards.allowDelete does not name Namespace", assignment.Bundles{"printer": {"1"}}, ""},
		{"a pinned site still has what went long ago", "changed", "", assignment.Bundles{"till": {"1"}}, ""},
	} {
		err := CheckMoves(fleet, render.Plan{Apps: []render.AppPlan{
			{Name: "printer", Change: "removed", Deleted: []render.Removal{{Object: deployment, Sites: 1, Held: row.held}}},
			{Name: "till", Change: row.change, Added: []string{deployment}},
		}}, row.last)
		if (row.want == "" && err != nil) || (row.want != "" && !strings.Contains(fmt.Sprint(err), row.want)) {
			t.Errorf("%s: %v", row.name, err)
		}
	}
}
