package runs

import (
	"testing"
	"time"

	"github.com/atollhq/atoll/fleet/api/hubapi/runapi"
)

func TestAHeldRunStartsNoSite(t *testing.T) {
	r, now := runAt("a", "b"), time.Now()
	apply := func(action string, limit int, halted bool) error {
		return r.apply(runapi.Steered{Action: action, At: now}, limit, halted)
	}
	if err := apply(runapi.ActionResume, r.MaxFailures, false); err == nil {
		t.Error("a run that is not on hold is resumed without a higher limit")
	}
	if err := apply(runapi.ActionHold, 0, false); err != nil || r.phase(now) != runapi.PhaseHeld || len(r.plan(connected, now).contact) > 0 {
		t.Fatalf("on hold: %v, %s", err, r.phase(now))
	}
	ready := &runapi.Status{Ticket: "now", Progress: runapi.Progress{State: runapi.Ready}}
	if got := r.reply(r.members[0], connected("a"), ready, now); got.action != 0 || !got.done {
		t.Errorf("a site that was preparing gets %+v", got)
	}
	if err := apply(runapi.ActionResume, r.MaxFailures, true); err == nil {
		t.Error("a held run that has halted too is resumed without a higher limit")
	}
	if err := apply(runapi.ActionResume, r.MaxFailures, false); err != nil || len(r.plan(connected, now).contact) != 2 {
		t.Errorf("resumed: %v, %s", err, r.phase(now))
	}
	if err := apply(runapi.ActionCancel, 0, false); err != nil || apply(runapi.ActionHold, 0, false) == nil {
		t.Errorf("a cancelled run can be held, or the cancellation fails: %v", err)
	}
}
