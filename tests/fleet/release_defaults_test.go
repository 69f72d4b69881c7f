package fleet_test

import (
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/pkg/network/porttest"
	"github.com/atollhq/atoll/tests/lab/tier"
)

// pushTill releases a version of the one app of a fleet without a strategy.
func (w *worktree) pushTill(version string) string {
	w.h.t.Helper()
	w.commit(version, map[string]string{"fleet.yaml": "fleet: 1\n", "till/app.yaml": "", "till/till.yaml": text(version)})
	return w.push()
}

// wantExit runs `atoll fleet` and checks its exit code and its output.
func (h *hubProcess) wantExit(code int, says string, args ...string) {
	h.t.Helper()
	out, errs, err := h.try(append([]string{"fleet"}, args...)...)
	if got := exitCodeOf(err); got != code || !strings.Contains(out+errs, says) {
		h.t.Errorf("%s exits with %d, want %d and %q:\n%s%s", strings.Join(args, " "), got, code, says, out, errs)
	}
}

// awaitOffline waits until the hub has noticed that so many sites are gone.
func (h *hubProcess) awaitOffline(sites int) {
	h.t.Helper()
	eventually(h.t, 2*time.Minute, fmt.Sprintf("%d sites offline", sites), func() error {
		out, err := h.ask("fleet", "status")
		if err == nil && !strings.Contains(out, fmt.Sprintf(" %d offline,", sites)) {
			return fmt.Errorf("the status is %s", out)
		}
		return err
	})
}

func TestFailedReleaseIsNotApproved(t *testing.T) {
	tier.Full(t, time.Minute)
	h := newHub(t, porttest.Reserve(t).String())
	h.start()
	w := newWorktree(h, "ann")
	only := simulate(h, "only", 1)
	good := w.pushTill("one")
	h.wantExit(0, "Done", "rollout", "show", "--wait", good)

	bad := w.pushTill(badText)
	h.wantExit(3, "Halted", "rollout", "show", "--wait", bad)
	h.wantExit(3, "Halted", "rollout", "show", "--wait", strings.TrimSpace(w.git("rev-parse", "HEAD")))
	second := simulate(h, "second", 1)
	awaitActive(h, good, 2) // the first has rolled back

	t.Log("A release that was done while all sites were offline loses its approval at the first that fails.")
	fixed := w.pushTill("two")
	h.wantExit(0, "Done", "rollout", "show", "--wait", fixed)
	only.Cut(1)
	second.Cut(1)
	h.awaitOffline(2)
	untried := w.pushTill(badText + " again")
	h.awaitRollout(untried, api.RolloutDone)
	only.Mend()
	h.wantExit(3, "Halted", "rollout", "show", "--wait", untried)
	h.awaitRollout(untried, api.RolloutHalted)
	second.Mend()
	simulate(h, "third", 1)
	awaitActive(h, fixed, 3)
	if n := second.Progress(untried).Accepted; n != 0 {
		t.Errorf("the site that opened second got %s", untried)
	}
}

func TestCanariesWithoutStrategy(t *testing.T) {
	tier.Full(t, time.Minute)
	const count, canaries = 40, 3
	h := newHub(t, porttest.Reserve(t).String())
	h.start()
	w := newWorktree(h, "ann")
	sites := simulate(h, "shop", count)
	awaitActive(h, w.pushTill("one"), count)

	bad := w.pushTill(badText)
	h.wantExit(3, "Halted", "rollout", "show", "--wait", bad)

	t.Log("Offline sites are no canaries, and nothing waits for them.")
	offline := sites.Cut(2)
	h.awaitOffline(offline)
	w.commit("two", map[string]string{"till/till.yaml": text("two")})
	out, began := w.git("push", "hub", "main"), time.Now()
	if !strings.Contains(out, "3 canaries, then all") || !strings.Contains(out, "halts at 10 % failed") {
		t.Errorf("the push does not show the defaults:\n%s", out)
	}
	fixed := w.released(out)
	h.wantExit(0, "Done", "rollout", "show", "--wait", fixed)
	t.Logf("%d sites, of which %d are offline: done after %.1f s", count, offline, time.Since(began).Seconds())
	if n := sites.Progress(bad).Accepted; n < 1 || n > canaries {
		t.Errorf("%d sites got the bad release, want at most %d", n, canaries)
	}
	sites.Mend()
	awaitActive(h, fixed, count)

	t.Log("After a push at night, the first shops that open are the canaries.")
	h.awaitOffline(0)
	sites.Cut(1)
	h.awaitOffline(count)
	night := w.pushTill(badText + " at night")
	h.awaitRollout(night, api.RolloutWaiting)
	sites.Mend()
	h.awaitRollout(night, api.RolloutHalted)
	h.awaitOffline(0)
	if n := sites.Progress(night).Accepted; n < 1 || n > canaries {
		t.Errorf("%d sites got the night's release, want at most %d", n, canaries)
	}
}

func TestOrdersAreGuarded(t *testing.T) {
	tier.Full(t, time.Minute)
	h := newHub(t, porttest.Reserve(t).String())
	h.start()
	w := newWorktree(h, "ann")
	simulate(h, "shop", 2)
	good := w.pushTill("one")
	h.awaitRollout(good, api.RolloutDone)
	bad := w.pushTill(badText)
	halted := fmt.Sprint(h.awaitRollout(bad, api.RolloutHalted).Generation)

	h.wantExit(1, "the hub has stopped it", "rollout", "resume", bad, "--generation", "1", "--reason", "from before the halt")
	h.wantExit(0, "roll back", "rollout", "undo", bad, "--generation", halted, "--reason", "the till crashes")
	h.awaitRollout(bad, api.RolloutUndone)
	h.wantExit(1, "the till crashes", "rollout", "resume", bad, "--generation", halted, "--reason", "from before the undo")
	for _, reason := range []string{"a hold", "another hold"} {
		h.wantExit(0, "held", "rollout", "hold", bad, "--generation", "1", "--reason", reason)
	}

	fixed := w.pushTill("two")
	h.awaitRollout(fixed, api.RolloutDone)
	refusal := "till of " + bad + " was undone"
	h.wantExit(1, refusal, "rollout", "undo", fixed, "--to", bad, "--reason", "the wrong one")
	if _, errs, err := h.try("kubectl", "patch", "rollout", fixed, "--type", "merge", "-p", `{"spec":{"undo":"`+bad+`"}}`); err == nil || !strings.Contains(errs, refusal) {
		t.Errorf("kubectl's undo to %s: %v: %s", bad, err, errs)
	}
	h.wantExit(0, "roll back to "+bad, "rollout", "undo", fixed, "--to", bad, "--yes", "--reason", "it was the provider")
	h.wantExit(0, "roll back to "+good, "rollout", "undo", fixed, "--reason", "it was not")
	h.wantExit(1, refusal, "rollout", "undo", fixed, "--to", bad, "--reason", "a confirmation does not last")
}

func TestNothingVanishesInAPush(t *testing.T) {
	tier.Full(t, time.Minute)
	h := newHub(t, porttest.Reserve(t).String())
	h.start()
	w := newWorktree(h, "ann")
	h.atoll("fleet", "site", "add", "oslo", "--timezone", "Europe/Oslo", "--label", "ring=canary")
	w.pushTill("one")
	refused := func(file, content string, says ...string) {
		t.Helper()
		w.commit("a mistake", map[string]string{file: content})
		out, err := w.try("push", "hub", "main")
		for _, want := range says {
			if err == nil || !strings.Contains(out, want) {
				t.Errorf("want a refusal with %q, got %v:\n%s", want, err, out)
			}
		}
		w.git("reset", "-q", "--hard", "HEAD~")
	}
	const waves, freeze = "strategy: {waves: [{name: first, %s}]}\n", "fleet: 1\nfreezes: {sale: {sites: %q, days: [Sat]}}\n"
	refused("fleet.yaml", "fleet: 1\n"+fmt.Sprintf(waves, "sites: ring=canry"), "wave first", "did you mean ring=canary?")
	refused("till/app.yaml", fmt.Sprintf(waves, "sites: rign=canary"), "till/app.yaml", "did you mean the label ring?")
	refused("fleet.yaml", fmt.Sprintf(freeze, "ring=Canary"), "Freeze sale", "did you mean ring=canary?")
	refused("sites/oslo.yaml", "site: oslo\n", "timeZone: Europe/Oslo", `labels: {ring: "canary"}`)
	window := `{"apiVersion":"fleet.atoll.dev/v1alpha1","kind":"Window","metadata":{"name":"sale"},"spec":{"kind":"Freeze","selector":{"matchLabels":{"ring":"canry"}}}}`
	file := t.TempDir() + "/window.json"
	if err := os.WriteFile(file, []byte(window), 0o600); err != nil {
		t.Fatal(err)
	}
	if _, errs, err := h.try("kubectl", "create", "-f", file); err == nil || !strings.Contains(errs, "did you mean ring=canary?") {
		t.Errorf("a mistyped freeze in the API: %v: %s", err, errs)
	}

	t.Log("A selector for sites that are yet to come passes, and no later push is refused for a selector that it leaves alone.")
	w.commit("pilots", map[string]string{
		"fleet.yaml": "fleet: 1\n" + fmt.Sprintf(waves, "sites: ring=pilot"), "sites/oslo.yaml": "site: oslo\ntimeZone: Europe/Oslo\nlabels: {ring: canary}\n",
	})
	w.push()
	h.atoll("fleet", "site", "add", "bergen", "--label", "ring=pilots")
	w.commit("a fix, and a label that the file has given goes", map[string]string{"till/till.yaml": text("two"), "sites/oslo.yaml": "site: oslo\ntimeZone: Europe/Oslo\n"})
	if out := w.git("push", "hub", "main"); !strings.Contains(out, "did you mean ring=pilots?") {
		t.Errorf("the push does not warn of the selector:\n%s", out)
	}
}
