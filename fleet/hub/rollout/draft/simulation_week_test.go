package draft_test

import (
	"fmt"
	"os"
	"slices"
	"testing"
	"time"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/hub/rollout"
	"github.com/atollhq/atoll/fleet/hub/rollout/assignment"
)

// weekZones have 24 different offsets from UTC. In the simulated week, Europe moves its clocks forward on Sunday
// 29 March 2026, Israel on the Friday before, and Greenland at 23:00 on Saturday.
func weekZones() []string {
	return []string{
		"Pacific/Pago_Pago", "Pacific/Honolulu", "America/Anchorage", "America/Los_Angeles", "America/Denver",
		"America/Chicago", "America/New_York", "America/St_Johns", "America/Sao_Paulo", "America/Nuuk", "Atlantic/Azores",
		"Europe/London", "Europe/Berlin", "Asia/Jerusalem", "Europe/Moscow", "Asia/Dubai", "Asia/Kolkata", "Asia/Kathmandu",
		"Asia/Bangkok", "Asia/Shanghai", "Asia/Tokyo", "Australia/Adelaide", "Pacific/Chatham", "Pacific/Kiritimati",
	}
}

// A week of a chain in 24 time zones: five releases, of which one halts, one is held for a day and one is undone; a
// freeze; outages of up to three days; wrong clocks; and holds at sites. The hub decides with packages
// assignment, draft and rollout, and each site with package activation. checkActivation judges every activation.
func TestWeek(t *testing.T) {
	size := 240
	if os.Getenv("ATOLL_SOAK") != "" {
		size = 10_000
	}
	start := time.Date(2026, 3, 25, 0, 0, 0, 0, time.UTC)
	w := newWorld(t, 1, start.AddDate(0, 0, -2), map[string]int{})
	atOnce := size / 25
	w.large, w.head.posAtOnce = true, size
	w.head.fleetStrategy = fmt.Sprintf("strategy: {waves: [{percent: 2, bake: 10m}], atOnce: %d, halt: {failures: 3}}\n", atOnce)
	for i := range size {
		s := w.addShop()
		s.TimeZone = weekZones()[i/2%24]
		if w.rnd.IntN(50) == 2 {
			s.agent.offset = time.Duration(w.rnd.IntN(240)-120) * time.Minute
		}
	}
	w.converge()
	w.now = start
	for _, s := range w.shops {
		s.agent.download = time.Duration(w.rnd.IntN(60)) * time.Minute
	}
	north, south := hours{region: "north", from: 2, to: 5}, hours{region: "south", from: 23, to: 3}
	w.setRules(north, south, hours{region: "south", frozen: "2026-03-28"})

	release := func(version int) func() {
		return func() { w.head.versions["menu"] = version; w.push("menu") }
	}
	steer := func(change func(*assignment.Rollout, *api.RolloutSpec), stops bool) func() {
		return func() {
			r := w.ledger().Active[0]
			if w.stopped(r, false); !stops {
				clear(w.stoppedContent)
			}
			w.steer(r.Name, "ann", "steering", func(spec *api.RolloutSpec) { change(r, spec) })
		}
	}
	script := map[int]func(){ // by hour of the week
		1:   release(6),
		54:  release(8), // fails everywhere
		70:  release(9),
		100: steer(func(_ *assignment.Rollout, spec *api.RolloutSpec) { spec.Hold = true }, true),
		106: steer(func(_ *assignment.Rollout, spec *api.RolloutSpec) { spec.Hold = false }, false),
		130: release(10),
		162: steer(func(r *assignment.Rollout, spec *api.RolloutSpec) { spec.Undo = r.Previous }, true),
		163: release(11),
	}
	backAt := map[*shop]time.Time{}
	for hour := 0; hour < 7*24; {
		if !w.now.Before(start.Add(time.Duration(hour) * time.Hour)) {
			if event := script[hour]; event != nil {
				event()
			}
			w.disturb(backAt)
			hour++
		}
		w.reconcile(false)
		before := w.seen["activation in a window"]
		w.pass(time.Duration(3+w.rnd.IntN(4))*time.Minute + 7*time.Second)
		w.seen["most at once"] = max(w.seen["most at once"], w.seen["activation in a window"]-before)
	}
	t.Logf("%d sites: %v", size, w.seen)
	for _, what := range []string{"halt", "activation while cut off", "rollback outside a window", "withheld"} {
		if w.seen[what] == 0 {
			t.Errorf("the week had no %s", what)
		}
	}
	if n := w.seen["most at once"]; n > atOnce {
		t.Errorf("%d connected sites activated in one step, and atOnce is %d", n, atOnce)
	}
	if n := w.seen["activation in a window"]; n < 2*size {
		t.Errorf("only %d activations in a window, at %d sites", n, size)
	}
	if !slices.ContainsFunc(w.objects[1:], func(o *api.Rollout) bool { return o.Name == "r-000002" && o.Status.State == string(rollout.Done) }) {
		t.Error("the first release of the week never reached all sites")
	}
}

// disturb is an hour's worth of outages and holds.
func (w *world) disturb(backAt map[*shop]time.Time) {
	for _, s := range w.shops {
		switch n := w.rnd.IntN(2000); {
		case s.Phase != api.PhaseConnected && !w.now.Before(backAt[s]):
			w.setPhase(s, api.PhaseConnected)
		case s.Phase != api.PhaseConnected:
		case n < 20:
			longest := map[bool]int{true: 72, false: 14}[n == 0]
			backAt[s] = w.now.Add(time.Duration(1+w.rnd.IntN(longest)) * time.Hour)
			w.setPhase(s, api.PhaseAway)
		case n == 20:
			s.agent.hold = &wire.Hold{Reason: "stocktaking"}
		case n < 200:
			s.agent.hold = nil
		}
	}
}
