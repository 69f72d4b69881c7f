package failover

import (
	"testing"
	"time"
)

func TestRelapsesAreForgottenAfterAnHour(t *testing.T) {
	var history asideHistory
	now := time.Now()
	spell := func(after time.Duration) int {
		now = now.Add(after)
		history.note(now, &health{})
		h := &health{aside: true}
		history.note(now, h)
		return h.relapses
	}
	if got := [...]int{spell(0), spell(time.Minute), spell(time.Minute), spell(61 * time.Minute)}; got != [...]int{1, 2, 3, 1} {
		t.Errorf("the spells count as %v", got)
	}
}
