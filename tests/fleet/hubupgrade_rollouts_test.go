package fleet_test

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/internal/releasedtest"
	releases "github.com/atollhq/atoll/tests/compat/released"
	"github.com/atollhq/atoll/tests/lab/tier"
)

const fourthFixtures = "../compat/testdata/" + string(releases.V04)

// TestRecordRollouts keeps the data of a hub of the fourth release, with the identities of its simulated sites.
func TestRecordRollouts(t *testing.T) {
	tier.Manual(t, "ATOLL_RECORD")
	h := loopbackHub(t, releases.V04.Binary(t))
	h.hideHostName()
	b := openBusyHub(h)
	b.awaitCarried(b.startRollouts())
	b.record(fourthFixtures + "/rollouts.tar.zst")
}

func recordJSON[T any](t *testing.T, path string, value T) {
	t.Helper()
	data, err := json.MarshalIndent(value, "", "\t")
	noError(t, err)
	noError(t, os.WriteFile(path, append(data, '\n'), 0o644))
}

func packFixture(t *testing.T, dir, archive string) {
	t.Helper()
	runOnHost(t, "tar", "c", "--numeric-owner", "--sort=name", "-I", "zstd -19", "-f", archive, "-C", dir, ".")
}

// awaitCarried waits until a hub of 0.4 has copied each unfinished rollout into the last release of startRollouts.
func (b *busyHub) awaitCarried(release string) {
	b.t.Helper()
	for suffix, state := range map[string]string{
		"": api.RolloutAwaitingApproval, "-approval": api.RolloutAwaitingApproval, "-points": api.RolloutAwaitingApproval,
		"-running": api.RolloutRunning, "-baking": api.RolloutBaking,
		"-held": api.RolloutHeld, "-halted": api.RolloutHeld, "-undone": api.RolloutUndone,
	} {
		b.awaitRollout(release+suffix, state)
	}
}

// Today's hub opens the fixture of TestRecordRollouts, and the same sites connect again.
func TestRolloutsOfTheFourthRelease(t *testing.T) {
	tier.CI(t, 20*time.Second)
	reopenBusyHub(t, releasedtest.Open(t, "4ed177bf/rollouts.tar.zst"))
}

// wantUnchangedByUpgrade also enrols a site, and adds that site to assigned. The new site shows which versions count
// as approved, and that the hub has begun to assign.
func (b *busyHub) wantUnchangedByUpgrade(rollouts map[string]api.Rollout, assigned assignments) {
	b.t.Helper()
	eventually(b.t, 2*time.Minute, "the sites reconnect", func() error {
		for ring, count := range busyRings {
			if figures := b.rings[ring].Figures(); figures.Online != int64(count) {
				return fmt.Errorf("%s: %+v", ring, figures)
			}
		}
		return nil
	})
	b.connect("new", 1, nil)
	for _, app := range slices.Concat(busyApps, []string{busyTeamApp}) {
		assigned.versions["new-00000/"+app] = "v1"
	}
	assigned.set("new", "done", "v2")
	b.awaitVersions("the versions after the upgrade", assigned)
	b.awaitProgress("the rollouts after the upgrade", rollouts)
	if now := b.rollouts(); len(now) != len(rollouts) {
		b.t.Errorf("the upgrade has added rollouts: %v", slices.Sorted(maps.Keys(now)))
	}
	if err := changedValues(assigned.rows, b.assignments().rows); err != nil {
		b.t.Errorf("the upgrade has changed assignments: %v", err)
	}
}

// pushUnrelated releases a version of the app notice, which must change no other app and no other rollout.
func (b *busyHub) pushUnrelated(version string, assigned assignments) {
	b.t.Helper()
	before := b.rollouts()
	b.push("notice", version, api.RolloutDone)
	assigned.set("", "notice", version)
	b.awaitVersions("the versions after an unrelated push", assigned)
	b.awaitProgress("the rollouts after an unrelated push", before)
}

// A running hub of 0.4 with a rollout in every state is upgraded, and users go on steering.
func TestHubUpgradeKeepsRollouts(t *testing.T) {
	tier.Soak(t, 6*time.Minute, tier.FourthRelease)
	old := releases.V04.Binary(t)
	b := openBusyHub(loopbackHub(t, old))
	b.connect("away", 1, nil)
	b.awaitOutput(`away-00000 +healthy`, "fleet", "app", "show", "waiting")
	b.rings["away"].Cut(1)
	b.push("waiting", "v2", api.RolloutWaiting)
	last := b.startRollouts()
	b.awaitCarried(last)
	b.awaitRollout(last+"-waiting", api.RolloutWaiting)
	rollouts, assigned := b.rollouts(), b.assignments()

	b.stop(syscall.SIGTERM)
	b.binary = binary(t)
	b.start()
	b.wantUnchangedByUpgrade(rollouts, assigned)

	// steer expects the app at one version on the canary and at another elsewhere, and all else as before.
	steer := func(verb, rollout, state, app, canary, others string) {
		t.Helper()
		t.Logf("%s %s", verb, rollout)
		untouched := b.rollouts()
		delete(untouched, rollout)
		b.steer(verb, rollout, state)
		assigned.set("", app, others)
		assigned.set("canary", app, canary)
		b.awaitVersions("the versions after "+verb+" "+rollout, assigned)
		b.awaitProgress("the other rollouts after "+verb+" "+rollout, untouched)
	}
	everyVerb := func(rollout, app, from, to string) {
		t.Helper()
		steer("hold", rollout, api.RolloutHeld, app, to, from)
		steer("resume", rollout, api.RolloutAwaitingApproval, app, to, from)
		steer("promote", rollout, api.RolloutDone, app, to, to)
		steer("undo", rollout, api.RolloutUndone, app, from, from)
	}
	everyVerb(last+"-approval", "approval", "v1", "v2")

	t.Log("The rollouts of 0.4 keep their names after a later push.")
	b.pushUnrelated("v2", assigned)
	steer("resume", last+"-held", api.RolloutAwaitingApproval, "held", "v2", "v1")
	steer("promote", last+"-held", api.RolloutDone, "held", "v2", "v2")
	steer("promote", last+"-baking", api.RolloutDone, "baking", "v2", "v2")
	steer("resume", last+"-undone", api.RolloutAwaitingApproval, "undone", "v2", "v1")
	steer("resume", last+"-undone-last", api.RolloutAwaitingApproval, "undone-last", "v2", "v1")
	steer("undo", last+"-halted", api.RolloutUndone, "halted", "v1", "v1")
	steer("undo", last+"-halted-last", api.RolloutUndone, "halted-last", "v1", "v1")
	everyVerb(last, "plain", "v1", "v2")
	everyVerb(last+"-points", busyTeamApp, "v1", "v2")

	t.Log("So do the rollouts of today's hub.")
	printed := map[string]string{}
	for _, app := range []string{"held", "plain", busyTeamApp} {
		printed[app] = b.push(app, "v3", api.RolloutAwaitingApproval)
		assigned.set("canary", app, "v3")
	}
	b.pushUnrelated("v3", assigned)
	everyVerb(printed["held"], "held", "v2", "v3")
	everyVerb(printed["plain"], "plain", "v1", "v3")
	everyVerb(printed[busyTeamApp], busyTeamApp, "v1", "v3")

	t.Log("A hub of 0.4 would send stopped content out with the newest release, so 0.4 must refuse the data.")
	rollouts = b.rollouts()
	b.stop(syscall.SIGTERM)
	b.wantRefusedBy(old)
	b.start()
	b.awaitVersions("the versions after the refused downgrade", assigned)
	b.awaitProgress("the rollouts after the refused downgrade", rollouts)
}

func (b *busyHub) wantRefusedBy(binary string) {
	b.t.Helper()
	ctx, cancel := context.WithTimeout(b.t.Context(), time.Minute)
	defer cancel()
	hub := exec.CommandContext(ctx, binary, "hub", "--data-dir", b.dir, "--listen", b.listen, "--url", b.url())
	out, err := hub.CombinedOutput()
	if ctx.Err() != nil || err == nil || !strings.Contains(string(out), "newer") {
		b.t.Fatalf("the older hub does not refuse the data as newer: %v\n%s", err, tail(string(out), 20))
	}
	b.t.Log(tail(string(out), 3))
}
