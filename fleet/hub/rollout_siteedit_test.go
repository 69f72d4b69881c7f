package hub_test

import (
	"fmt"
	"io/fs"
	"strings"
	"testing"
	"time"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/hubapi"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/cli/hubclient"
	"github.com/atollhq/atoll/internal/checktest"
	"github.com/atollhq/atoll/internal/slowtest"
)

// warningsOf steers a rollout as the CLI does, and returns the hub's warnings.
func warningsOf(t *testing.T, name string, change hubapi.Steering) string {
	t.Helper()
	client, err := hubclient.New(shared.config)
	checktest.NoError(t, err)
	var warnings strings.Builder
	checktest.NoError(t, client.Steer(hubclient.WithWarnings(t.Context(), &warnings), name, change))
	return warnings.String()
}

// edit pushes another printer for the first site, and returns the rollout.
func (f *busyFleet) edit(printer string) string {
	f.t.Helper()
	f.declare(printer, 0)
	name := awaitRollout(f.t, f.push("", ""), api.RolloutDone).Name
	f.expect("a", "printer", printer, 1)
	return name
}

func TestUndoOfASiteEdit(t *testing.T) {
	slowtest.Skip(t)
	f := newBusyFleet(t, "edit", "{}")
	defer f.close()
	f.edit("old")
	edit := f.edit("new")
	undoByDefault(t, edit)
	f.expect("a", "printer", "old", 1)

	t.Log("The undo outlasts a new version of the app and a restart.")
	f.push("a", "2")
	f.expect("a", "v", "2", busySites)
	f.expect("a", "printer", "old", 1)
	checktest.NoError(t, shared.hub.StartAsAnother(t.Context(), func(tree fs.FS) fs.FS { return tree }))
	f.expect("a", "printer", "old", 1)

	t.Log("Resume and undo work after that push, and leave its version alone.")
	steer(t, edit, map[string]any{"undo": ""})
	awaitRollout(t, edit, api.RolloutDone)
	f.expect("a", "printer", "new", 1)
	undoByDefault(t, edit)
	f.expect("a", "printer", "old", 1)
	f.expect("a", "v", "2", busySites)

	t.Log("A revert ends the undo, so that the same edit can be pushed again.")
	f.edit("old")
	expectPatterns(t, warningsOf(t, edit, hubapi.Steering{Hold: new(true)}), "has no effect.*change the site's file")
	f.edit("new")
}

func TestSiteEditAtASiteThatWaits(t *testing.T) {
	slowtest.Skip(t)
	c := fleetClone(t, "edit-waits-dev")
	s := openStagingShop(t, "edit-waits", "UTC")
	defer func() {
		s.change(func() { s.hold = nil })
		c.git("rm", "-qr", ".")
		c.commit("the end", map[string]string{"fleet.yaml": "fleet: 1\n"})
		awaitRollout(t, c.release(), api.RolloutDone)
	}()
	push := func(size string) string {
		c.commit(size, map[string]string{
			"fleet.yaml":        "fleet: 1\n",
			"menu/app.yaml":     "path: base\ntargets: [{sites: windows=edit-waits}]\noverlays: [{name: large, sites: size=large, path: large}]\n",
			"menu/base/m.yaml":  keptMap("menu", "small"),
			"menu/large/m.yaml": keptMap("menu", "large"),
			"sites/one.yaml":    fmt.Sprintf("site: edit-waits\ntimeZone: UTC\nlabels: {windows: edit-waits, size: %s}\n", size),
		})
		return c.release()
	}
	assigned := func() (bundle wire.Digest) {
		d, err := shared.hub.Sites().Desired(t.Context(), "edit-waits")
		checktest.NoError(t, err)
		for _, app := range d.Apps {
			if app.Name == "menu" {
				bundle = app.Bundle
			}
		}
		return bundle
	}
	expect := func(what string, wantAssigned, wantRunning wire.Digest) {
		t.Helper()
		eventually(t, what, func() string {
			bundle := assigned()
			s.mu.Lock()
			defer s.mu.Unlock()
			if bundle == wantAssigned && s.running["menu"] == wantRunning {
				return ""
			}
			return fmt.Sprintf("assigned %s, running %s", bundle, s.running["menu"])
		})
	}
	holdSite := func() {
		s.change(func() { s.hold = &wire.Hold{Reason: "stocktaking", Until: time.Now().Add(time.Hour)} })
		eventually(t, "the hub knows of the site's hold", func() string {
			site, err := shared.hub.Sites().Get(t.Context(), "edit-waits")
			if err != nil || site.Status.Hold == nil {
				return fmt.Sprint("not yet: ", err)
			}
			return ""
		})
	}

	awaitRollout(t, push("small"), api.RolloutDone)
	var small wire.Digest
	eventually(t, "the first version runs", func() string {
		s.mu.Lock()
		defer s.mu.Unlock()
		small = s.running["menu"]
		if small == "" {
			return "not yet"
		}
		return ""
	})
	holdSite()
	edit := awaitRollout(t, push("large"), api.RolloutDone).Name
	large := assigned()
	if large == small {
		t.Fatal("the edit is not assigned")
	}
	steer(t, edit, map[string]any{"hold": true})
	expect("a hold withdraws the staged edit", small, small)
	eventually(t, "the hub counts the site as healthy without the edit", func() string {
		if totals := getRollout(t, edit).Status.Totals; totals.Healthy == 0 {
			return fmt.Sprintf("%+v", totals)
		}
		return ""
	})
	steer(t, edit, map[string]any{"hold": false})
	expect("resuming restores the edit", large, small)
	steer(t, edit, map[string]any{"override": true, "reason": "wrong prices"})
	expect("an override activates the edit", large, large)
	eventually(t, "the hub knows that the edit runs", func() string {
		if st := getRollout(t, edit).Status; st.PeakHealthy == 0 {
			return st.Message
		}
		return ""
	})

	expectPatterns(t, warningsOf(t, edit, hubapi.Steering{Hold: new(true)}), "atoll fleet rollout undo "+edit)
	undoByDefault(t, edit)
	expect("an undo does not wait for the site's hold", small, small)
}
