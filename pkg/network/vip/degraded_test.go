package vip_test

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/atollhq/atoll/pkg/network/vip"
)

func TestDegradedLeader(t *testing.T) {
	for _, c := range []struct {
		name          string
		from, until   time.Duration // in which the leader is unhealthy
		routes        bool
		successorFrom time.Duration
		holds         bool // at 35 s
		yields        int32
	}{
		{"a short stall changes nothing", 5 * time.Second, 13 * time.Second, true, 0, true, 0},
		{"without a healthy server the address stays", 5 * time.Second, time.Hour, true, time.Hour, true, 0},
		{"a handover that fails leaves the address", 5 * time.Second, time.Hour, true, 0, true, 1},
		{"a new leader with a stalled API takes the address", 0, time.Hour, true, time.Hour, true, 0},
		{"a leader that cannot route gives the address up", 5 * time.Second, time.Hour, false, 0, false, 1},
		{"a leader that starts a little later than the others keeps the lead", 0, 25 * time.Second, false, 18 * time.Second, true, 0},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				began := time.Now()
				var yields atomic.Int32
				h := run(t, vip.Config{
					Address: address, Leadership: lone{}, LAN: card{&air{t: t, until: map[int]time.Time{}}, 0},
					Healthy: func() bool { return time.Since(began) < c.from || time.Since(began) >= c.until },
					Yield:   func(context.Context) { yields.Add(1) },
					Degraded: &vip.Degraded{
						Routes:    func() bool { return c.routes },
						Successor: func(context.Context) bool { return time.Since(began) >= c.successorFrom },
					},
				})
				time.Sleep(35 * time.Second)
				if s := h.Status(); s.Holding != c.holds || s.Takes != 1 || yields.Load() != c.yields {
					t.Errorf("holds: %t, took %d times, yielded %d times", s.Holding, s.Takes, yields.Load())
				}
			})
		})
	}
}
