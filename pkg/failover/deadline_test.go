package failover_test

import (
	"testing"
	"testing/synctest"
	"time"
)

// Whenever between two rounds a node dies, its pods move when the fence ends: never before, and not a round later.
func TestTakeOutFollowsTheFence(t *testing.T) {
	const fence = 18 * time.Second
	for _, offset := range []time.Duration{100 * time.Millisecond, 600 * time.Millisecond} {
		synctest.Test(t, func(t *testing.T) {
			x := start(t)
			time.Sleep(20*time.Second + offset)
			x.set(func() { x.dead["b"], x.heard["b"] = true, time.Now() })
			time.Sleep(fence - time.Millisecond)
			if _, out := x.node("b"); out {
				t.Errorf("offset %s: out of service before the fence has ended", offset)
			}
			time.Sleep(60 * time.Millisecond)
			if _, out := x.node("b"); !out {
				t.Errorf("offset %s: still in service after the fence", offset)
			}
		})
	}
}
