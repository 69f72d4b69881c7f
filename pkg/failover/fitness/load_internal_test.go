package fitness

import (
	"testing"
	"time"
)

func TestTheLoadOfLeadingIsNoUnfitness(t *testing.T) {
	now := time.Now()
	led := func(from, until time.Duration) reign { return reign{now.Add(-from), now.Add(-until)} }
	for name, row := range map[string]struct {
		reign             reign
		cause             string
		unfit, overloaded bool
	}{
		"a follower":                   {reign{}, starvedCPU, true, false},
		"a leader":                     {led(time.Hour, 0), starvedCPU, false, true},
		"a new leader that catches up": {led(busyAfterStart/2, 0), starvedCPU, false, false},
		"a new leader that is late":    {led(busyAfterStart/2, 0), slowAnswers, false, true},
		"just after the lead":          {led(time.Hour, time.Second), starvedCPU, false, true},
		"long after the lead":          {led(time.Hour, time.Minute), starvedCPU, true, false},
		"a leader with a bad disk":     {led(time.Hour, 0), "its disk is slow", true, false},
	} {
		got := row.reign.allowFor(Standing{Unfit: true, Impaired: true, Trouble: Trouble{Cause: row.cause}}, now)
		if got.Unfit != row.unfit || got.Impaired != row.unfit || got.Overloaded != row.overloaded {
			t.Errorf("%s: %+v", name, got)
		}
	}
}
