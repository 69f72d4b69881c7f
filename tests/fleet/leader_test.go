package fleet_test

import (
	"fmt"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/tests/lab/tier"
)

// The hub that leads dies in the middle of a rollout: the other goes on where it was, and nobody gets the release who was not to have it yet. What people
// want of a rollout they say with the command line.
func TestTheLeaderDiesInTheMiddleOfAWave(t *testing.T) {
	tier.Soak(t, 2*time.Minute)
	const count, canaries = 20, 4
	leader, other := twoHubs(t, fleetDatabase(t))
	s := simulate(leader, "sim", count)
	w := newWorktree(leader, "ann")
	w.commit("first", map[string]string{"fleet.yaml": "fleet: 1\n", "till/app.yaml": strategyOf(canaries, 5), "till/till.yaml": text("one")})
	first := w.push() + "-till"
	leader.awaitRollout(first, api.RolloutAwaitingApproval)
	leader.atoll("fleet", "rollout", "promote", first, "--reason", "the first sell")
	leader.awaitRollout(first, api.RolloutDone)
	awaitAll(leader, s, "the first release everywhere", count)

	w.commit("second", map[string]string{"till/till.yaml": text("two")})
	second := w.push() + "-till"
	leader.awaitRollout(second, api.RolloutAwaitingApproval)
	leader.atoll("fleet", "rollout", "hold", second, "--reason", "stocktaking")
	if r := leader.awaitRollout(second, api.RolloutHeld); !strings.Contains(r.Status.Message, "stocktaking") {
		t.Errorf("held: %+v", r.Status)
	}
	leader.atoll("fleet", "rollout", "resume", second, "--reason", "counted")
	leader.awaitRollout(second, api.RolloutAwaitingApproval)
	leader.atoll("fleet", "rollout", "promote", second, "--reason", "on") // and with the others on their way
	leader.stop(syscall.SIGKILL)

	r := other.awaitRollout(second, api.RolloutDone)
	if r.Status.Totals.Healthy != count || r.Status.Failures != 0 || r.Status.Waves[0].Sites != canaries {
		t.Errorf("done: %+v", r.Status)
	}
	awaitAll(other, s, "the second release everywhere", count)

	// The next waits for a person while the lead changes once more: canaries have it, and nobody else.
	leader.start()
	leader.awaitOwn()
	w.commit("third", map[string]string{"till/till.yaml": text("three")})
	third := w.push() + "-till"
	other.awaitRollout(third, api.RolloutAwaitingApproval)
	other.stop(syscall.SIGKILL)
	eventually(t, 2*time.Minute, "the first hub has all sites, and leads", func() error {
		if f := s.Figures(); f.Online != count {
			return fmt.Errorf("%+v", f)
		}
		_, err := leader.ask("fleet", "rollout", "hold", third, "--reason", "no hurry")
		return err
	})
	if r := leader.awaitRollout(third, api.RolloutHeld); r.Status.Waves[0].Healthy != canaries || r.Status.Totals.Waiting != count-canaries {
		t.Errorf("after the leader died: %+v", r.Status)
	}
	sites := 0
	for _, n := range s.Running("till") {
		sites = max(sites, n)
	}
	if sites != count-canaries {
		t.Errorf("the old release is at %d sites, not %d", sites, count-canaries)
	}
}
