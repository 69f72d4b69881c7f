package fleet_test

import (
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/hub/sites"
	"github.com/atollhq/atoll/fleet/link/content"
)

// assignments is what a hub has stored for its sites to run.
type assignments struct {
	// rows has each site's releases and generation. The generation also shows a change that was taken back.
	rows map[string]string
	// versions has the text of each "SITE/APP".
	versions map[string]string
}

// assignmentsIn reads a backup, because no route shows the release of each app, and the running hub owns sites.db.
func assignmentsIn(t *testing.T, backup string) assignments {
	t.Helper()
	dir := t.TempDir()
	runOnHost(t, "tar", "xf", backup, "-C", dir, "sites.db", "blobs")
	store, err := sites.Open(t.Context(), sites.Config{Path: filepath.Join(dir, "sites.db")})
	noError(t, err)
	defer func() { noError(t, store.Close()) }()
	blobs, err := content.Open(filepath.Join(dir, "blobs"))
	noError(t, err)
	a := assignments{map[string]string{}, map[string]string{}}
	err = store.EachSeat(t.Context(), nil, func(seat *sites.Seat) {
		a.rows[seat.Site] = fmt.Sprintf("generation %d, release %s, apart %v", seat.Generation, seat.Release, seat.Apart)
		for _, app := range seat.Apps {
			data, err := blobs.Read(app.Bundle)
			noError(t, err)
			bundle, err := wire.DecodeBundle(data)
			noError(t, err)
			for _, object := range bundle.Objects {
				if version, found, _ := unstructured.NestedString(object, "data", "text"); found {
					a.versions[seat.Site+"/"+app.App] = version
				}
			}
		}
	})
	noError(t, err)
	return a
}

func (b *busyHub) assignments() assignments {
	b.t.Helper()
	return assignmentsIn(b.t, b.backUp(b.t.TempDir()))
}

// set changes the expected version of an app at the sites whose names have a prefix.
func (a assignments) set(prefix, app, version string) {
	for key := range a.versions {
		if strings.HasPrefix(key, prefix) && strings.HasSuffix(key, "/"+app) {
			a.versions[key] = version
		}
	}
}

// awaitVersions waits until the sites are assigned exactly these versions.
func (b *busyHub) awaitVersions(what string, want assignments) {
	b.t.Helper()
	eventually(b.t, time.Minute, what, func() error {
		got := b.assignments().versions
		if len(got) > len(want.versions) {
			return fmt.Errorf("the sites have further apps: %v", got)
		}
		return changedValues(want.versions, got)
	})
}

// aged returns a recorded status as time alone will leave it: the bake ends, and the slow site fails by its silence, a week
// after its assignment at the earliest. Both rollouts then wait for approval.
func aged(st api.RolloutStatus) api.RolloutStatus {
	switch {
	case st.State == api.RolloutBaking && time.Now().After(st.Waves[0].BakeUntil.Time):
		st.State = api.RolloutAwaitingApproval
	case st.State == api.RolloutRunning && st.Waves[0].Name == "slow" && time.Since(st.Waves[0].StartedAt.Time) > 7*24*time.Hour:
		st.State, st.Failures = api.RolloutAwaitingApproval, 1
	}
	return st
}

// progressOf returns what neither an upgrade nor another app's change may alter in each rollout.
func progressOf(rollouts map[string]api.Rollout) map[string]string {
	all := map[string]string{}
	for name, r := range rollouts {
		r.Status = aged(r.Status)
		all[name] = fmt.Sprintf("%s in wave %d, %d failures, hold %t, undo %q, promote %d, UID %s",
			r.Status.State, r.Status.Wave, r.Status.Failures, r.Spec.Hold, r.Spec.Undo, r.Spec.Promote, r.UID)
		if r.Status.State == api.RolloutBaking {
			all[name] += fmt.Sprint(", until ", r.Status.Waves[r.Status.Wave].BakeUntil)
		}
	}
	return all
}

func (b *busyHub) awaitProgress(what string, want map[string]api.Rollout) {
	b.t.Helper()
	eventually(b.t, time.Minute, what, func() error { return changedValues(progressOf(want), progressOf(b.rollouts())) })
}

// changedValues names the keys of want that have another value in got.
func changedValues(want, got map[string]string) error {
	var changes []error
	for _, key := range slices.Sorted(maps.Keys(want)) {
		if got[key] != want[key] {
			changes = append(changes, fmt.Errorf("%s is %q, want %q", key, got[key], want[key]))
		}
	}
	return errors.Join(changes...)
}
