package activation_test

import (
	"errors"
	"testing"

	"github.com/atollhq/atoll/fleet/agent/activator/activation"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/internal/contract/operation"
)

func TestActivationAgreesWithTheTableOfOperations(t *testing.T) {
	for fact, site := range map[operation.Name]activation.Site{
		operation.Window: {ScheduleError: errors.New("unreadable")}, operation.Hold: {Hold: &wire.Hold{}},
		operation.Battery: {Power: "on battery"}, operation.Reboot: {},
	} {
		for op, mark := range map[operation.Name]wire.Activation{operation.Release: wire.ActivateInWindow, operation.Undo: wire.ActivateNow} {
			c := activation.Change{Mark: mark, Staged: true}
			if fact == operation.Reboot {
				c.Turn = "a reboot"
			}
			got, want := activation.Decide(site, c), operation.Decide(op, operation.Facts{fact: "true"}, 0)
			if got.Activate() != (want.Reason == "") {
				t.Errorf("%s with %s: %+v, and the table says %+v", op, fact, got, want)
			}
		}
	}
}
