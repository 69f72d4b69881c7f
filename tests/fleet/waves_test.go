package fleet_test

import (
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/sim"
	"github.com/atollhq/atoll/pkg/network/porttest"
	"github.com/atollhq/atoll/tests/lab/tier"
)

// strategyOf is an app whose first wave waits for a person, and whose others go on by themselves, one after it has baked.
func strategyOf(canaries, atOnce int) string {
	return fmt.Sprintf(`strategy:
  waves:
    - {name: canary, count: %d, atOnce: %d, approval: true}
    - {name: half, percent: 50, atOnce: %d, bake: 2s}
  atOnce: %d
  halt: {failedPercent: 10, minSites: 5}
  progressDeadline: 2m
`, canaries, max(canaries/4, 1), atOnce, atOnce)
}

func text(s string) string {
	return fmt.Sprintf("apiVersion: v1\nkind: ConfigMap\nmetadata: {name: till, namespace: default}\ndata: {text: %q}\n", s)
}

func (h *hubProcess) rollout(name string) (r api.Rollout, err error) {
	out, err := h.ask("kubectl", "get", "rollout", name, "-o", "json")
	if err != nil {
		return r, err
	}
	return r, json.Unmarshal([]byte(out), &r)
}

func (h *hubProcess) awaitRollout(name, state string) api.Rollout {
	h.t.Helper()
	var r api.Rollout
	eventually(h.t, 4*time.Minute, name+" is "+state, func() (err error) {
		if r, err = h.rollout(name); err != nil || r.Status.State != state {
			return fmt.Errorf("it is %s: %s; %+v, %w", r.Status.State, r.Status.Message, r.Status.Waves, err)
		}
		return nil
	})
	return r
}

func awaitAll(h *hubProcess, s *sim.Sim, what string, sites int) {
	h.t.Helper()
	eventually(h.t, 4*time.Minute, what, func() error {
		running := s.Running("till")
		for _, n := range running {
			if len(running) == 1 && n == sites {
				return nil
			}
		}
		return fmt.Errorf("sites run %v", running)
	})
}

func TestWaves(t *testing.T) {
	tier.Smoke(t, time.Minute)
	t.Parallel()
	waves(t, 60, 4, 20)
}

// Sites that are there before the first push, whose apps all come in waves, are at that release in the end, the canaries too.
func TestFirstPushInWaves(t *testing.T) {
	tier.Full(t, time.Minute)
	const count = 10
	h := newHub(t, porttest.Reserve(t).String())
	h.start()
	w := newWorktree(h, "ann")
	simulate(h, "new", count)
	w.commit("first", map[string]string{"fleet.yaml": "fleet: 1\n", "till/app.yaml": strategyOf(2, 5), "till/till.yaml": text("one")})
	release := w.push()
	h.awaitRollout(release+"-till", api.RolloutAwaitingApproval)
	h.atoll("fleet", "rollout", "promote", release+"-till", "--reason", "the first two sell")
	h.awaitRollout(release+"-till", api.RolloutDone)
	eventually(t, time.Minute, "all sites are at "+release, func() error {
		if at := strings.Fields(h.kubectl("get", "sites", "-o", "jsonpath={.items[*].status.desired}")); len(at) != count || strings.Count(strings.Join(at, " "), release) != count {
			return fmt.Errorf("sites are at %v", at)
		}
		return nil
	})
}

// The figures of docs/project/benchmarks-fleet.md come from here.
func TestTenThousandSites(t *testing.T) {
	tier.Soak(t, 15*time.Minute)
	waves(t, 10_000, 100, 2000)
}

func waves(t *testing.T, count, canaries, atOnce int) {
	h := newHub(t, porttest.Reserve(t).String())
	h.start()
	w := newWorktree(h, "ann")
	sites := simulate(h, "wave", count)

	w.commit("first", map[string]string{"fleet.yaml": "fleet: 1\n", "till/app.yaml": "", "till/till.yaml": text("one")})
	first := w.push()
	awaitAll(h, sites, "the first release everywhere", count)

	t.Run("waves are planned, and wait for a person", func(t *testing.T) {
		w.commit("second", map[string]string{"till/app.yaml": strategyOf(canaries, atOnce), "till/till.yaml": text("two")})
		out, _ := w.try("push", "-o", "plan", "hub", "main")
		if !strings.Contains(out, "canary") || !strings.Contains(out, "approval") {
			t.Errorf("the plan shows no waves:\n%s", out)
		}
		if out = w.git("push", "hub", "main"); !strings.Contains(out, "canary") {
			t.Errorf("the push shows no waves:\n%s", out)
		}
		name := w.released(out) + "-till"
		r := h.awaitRollout(name, api.RolloutAwaitingApproval)
		if r.Status.Waves[0].Healthy != canaries || r.Status.Waves[1].Waiting == 0 {
			t.Errorf("waves: %+v", r.Status.Waves)
		}
		if out := h.atoll("fleet", "rollout", "show", name); !strings.Contains(out, "canary") || !strings.Contains(out, "waits for approval") {
			t.Error(out)
		}
		began := time.Now()
		h.atoll("fleet", "rollout", "promote", name, "--reason", "the canaries sell")
		if out := h.atoll("fleet", "status", "--watch"); !strings.Contains(out, name) {
			t.Errorf("who watches is told:\n%s", out)
		}
		t.Logf("two waves of %d sites, %d at once, with 2 s between them: %.1f s", count-canaries, atOnce, time.Since(began).Seconds())
		r, err := h.rollout(name)
		if err != nil || r.Status.State != api.RolloutDone {
			t.Fatalf("the watch has ended with %+v, %v", r.Status, err)
		}
		if half := r.Status.Waves[1]; half.BakeUntil == nil || half.EndedAt == nil || half.EndedAt.Before(half.BakeUntil) {
			t.Errorf("the wave has not baked: %+v", half)
		}
		awaitAll(h, sites, "the second release everywhere", count)
	})

	var bad string
	t.Run("a bad release stops among the canaries", func(t *testing.T) {
		cut := sites.Cut(10)
		eventually(t, time.Minute, "every tenth site is cut off", func() error {
			if f := sites.Figures(); f.Online > int64(count-cut) {
				return fmt.Errorf("%d are online", f.Online)
			}
			return nil
		})
		w.commit("bad", map[string]string{"till/till.yaml": text(badText)})
		bad = w.push() + "-till"
		h.stop(syscall.SIGKILL) // in the middle, wherever that is
		h.start()
		h.awaitRollout(bad, api.RolloutHalted)
		sites.Mend()
		eventually(t, 2*time.Minute, "all sites are back", func() error {
			if f := sites.Figures(); f.Online != int64(count) {
				return fmt.Errorf("%d are online", f.Online)
			}
			return nil
		})
		awaitAll(h, sites, "all sites run the good release", count)
		r, err := h.rollout(bad)
		if err != nil {
			t.Fatal(err)
		}
		n := r.Status.Waves[0].RolledBack
		if n == 0 || r.Status.Totals.RolledBack != n || r.Status.Totals.Failed != 0 || n > canaries {
			t.Errorf("halted: %+v", r.Status)
		}
		after := sites.LastBad().Sub(haltedAt(t, h, bad))
		t.Logf("halted with %d of %d sites told; the last accepted the bad release %.2f s after the halt (negative: before)", n, count, after.Seconds())
		if sites.LastBad().IsZero() {
			t.Error("no site accepted the bad release")
		}
		for i, seen := 0, 0; i < 20 && seen < 1; i++ {
			if out := h.atoll("fleet", "why", fmt.Sprintf("wave-%05d", i), "--app", "till"); strings.Contains(out, "halted") {
				seen++
			} else if !strings.Contains(out, "rolled back") {
				t.Errorf("why: %s", out)
			}
		}
	})

	t.Run("a person lets it go on, and undoes it", func(t *testing.T) {
		// Resumed without a bound, it goes further: that is what was asked for. Then everybody goes back.
		h.kubectl("patch", "rollout", bad, "--type", "merge", "-p", `{"spec":{"hold":false,"promote":3,"halt":{"failedPercent":0,"failures":0},"reason":"a test"}}`)
		eventually(t, 4*time.Minute, "everybody was told", func() error {
			if r, err := h.rollout(bad); err != nil || r.Status.Totals.RolledBack != count {
				return fmt.Errorf("%+v, %w", r.Status.Totals, err)
			}
			return nil
		})
		h.atoll("fleet", "rollout", "undo", bad, "--reason", "printers are silent")
		eventually(t, 4*time.Minute, "everybody is back", func() error {
			if r, err := h.rollout(bad); err != nil || r.Status.State != api.RolloutUndone || r.Status.Totals.Healthy != count {
				return fmt.Errorf("%s: %+v, %w", r.Status.State, r.Status.Totals, err)
			}
			return nil
		})
		if out := h.atoll("fleet", "rollout", "list"); !strings.Contains(out, "Undone") || !strings.Contains(out, first) {
			t.Error(out)
		}
		log, err := os.ReadFile(h.dir + "/audit-fleet.log")
		if err != nil || !strings.Contains(string(log), "printers are silent") {
			t.Errorf("the audit log does not say why: %v", err)
		}
	})
	t.Run("a release that runs everywhere is undone", func(t *testing.T) {
		good := sites.Running("till")
		w.commit("third", map[string]string{"till/app.yaml": "strategy: {waves: [{name: all, percent: 100}]}\n", "till/till.yaml": text("three")})
		name := w.push() + "-till"
		h.awaitRollout(name, api.RolloutDone)
		awaitAll(h, sites, "the third release everywhere", count)
		if maps.Equal(sites.Running("till"), good) {
			t.Fatal("there is nothing to undo")
		}
		before, began := sites.Figures(), time.Now()
		h.atoll("fleet", "rollout", "undo", name, "--reason", "prices are wrong")
		eventually(t, 4*time.Minute, "everybody runs the release before", func() error {
			if now := sites.Running("till"); !maps.Equal(now, good) {
				return fmt.Errorf("sites run %v", now)
			}
			return nil
		})
		took := time.Since(began)
		h.awaitRollout(name, api.RolloutUndone)
		t.Logf("undo of %d sites: %.1f s, %d bytes a site both ways", count, took.Seconds(), (sites.Figures().Payload-before.Payload)/int64(count))
	})
	if count >= 1000 { // fewer have all changed before a command has started
		t.Run("a hold stops a wave at full speed, and sites that are away keep nobody waiting", func(t *testing.T) { holdsInTime(t, w, sites, count) })
	}
	logDecisionTimes(t, h)
}

// holdsInTime holds a rollout that may change a third of all sites at once, while every tenth is cut off.
func holdsInTime(t *testing.T, w *worktree, sites *sim.Sim, count int) {
	h, there := w.h, count-sites.Cut(10)
	eventually(t, time.Minute, "every tenth site is cut off", func() error {
		if f := sites.Figures(); f.Online > int64(there) {
			return fmt.Errorf("%d are online", f.Online)
		}
		return nil
	})
	w.commit("fourth", map[string]string{"till/app.yaml": fmt.Sprintf("strategy: {atOnce: %d}\n", count/3), "till/till.yaml": text("four")})
	before := sites.Running("till")
	changed := func() (n int) {
		for bundle, running := range sites.Running("till") {
			if before[bundle] == 0 {
				n += running
			}
		}
		return n
	}
	name := w.push() + "-till"
	eventually(t, time.Minute, "the wave is under way", func() error {
		if n := changed(); n < count*22/100 { // not where a batch ends
			return fmt.Errorf("%d sites have changed", n)
		}
		return nil
	})
	began := time.Now()
	h.atoll("fleet", "rollout", "hold", name, "--reason", "the tills beep")
	const mark = 5 * time.Second
	seen, last := changed(), time.Now()
	for ; time.Since(last) < mark; time.Sleep(50 * time.Millisecond) { // what must not happen is looked at for as long as the mark
		if n := changed(); n != seen {
			seen, last = n, time.Now()
		}
	}
	t.Logf("held with %d of %d sites changed, the last of them %.1f s after the command began", seen, count, last.Sub(began).Seconds())
	if seen >= there {
		t.Errorf("%d sites have changed, the last %s after the hold", seen, last.Sub(began))
	}
	h.atoll("fleet", "rollout", "resume", name, "--reason", "they always did")
	resumed := time.Now()
	h.awaitRollout(name, api.RolloutDone)
	t.Logf("done %.1f s after it was resumed", time.Since(resumed).Seconds())
	if n := changed(); n != there {
		t.Errorf("done with %d sites, of %d that are there", n, there)
	}
	sites.Mend()
	awaitAll(h, sites, "those that were away have it too", count)
}

// haltedAt is finer than the rollout's status, which has seconds.
func haltedAt(t *testing.T, h *hubProcess, rollout string) time.Time {
	t.Helper()
	log, err := os.ReadFile(h.dir + "/audit-fleet.log")
	for line := range strings.Lines(string(log)) {
		var e struct {
			Time           time.Time
			Event, Rollout string
		}
		if json.Unmarshal([]byte(line), &e) == nil && e.Event == "rollout.halted" && e.Rollout == rollout {
			return e.Time
		}
	}
	t.Fatalf("the audit log has no halt of %s: %v", rollout, err)
	return time.Time{}
}

// logDecisionTimes prints the figures of docs/project/benchmarks-fleet.md.
func logDecisionTimes(t *testing.T, h *hubProcess) {
	t.Helper()
	took := map[string]float64{}
	for line := range strings.Lines(h.kubectl("get", "--raw", "/metrics")) {
		name, value, _ := strings.Cut(strings.TrimSpace(line), " ")
		if !strings.HasPrefix(name, "atoll_hub_rollout_") {
			continue
		}
		t.Log(name, value)
		seconds, err := strconv.ParseFloat(value, 64)
		if err != nil {
			t.Fatal(err)
		}
		took[name] = seconds
	}
	mean := took[`atoll_hub_rollout_seconds_total{of="decision"}`] / took[`atoll_hub_rollout_looks_total{of="decision"}`]
	longest := took[`atoll_hub_rollout_seconds_longest{of="decision"}`]
	t.Logf("a decision takes %.3f s, the longest took %.3f s", mean, longest)
	if longest == 0 {
		t.Error("the hub has measured no decision")
	}
}
