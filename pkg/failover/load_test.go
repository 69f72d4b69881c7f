package failover_test

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/atollhq/atoll/internal/loop"
	"github.com/atollhq/atoll/pkg/datastore/ranking"
	"github.com/atollhq/atoll/pkg/failover/fitness/unfit"
)

// rankUntil moves the model's lead as the real ranking does, and tells moved of each move.
func (m *model) rankUntil(ctx context.Context, moved func(from, to *machine)) {
	voters := make([]ranking.Hysteresis, len(m.machines))
	for range loop.Every(ctx, s) {
		for i, x := range m.machines {
			leader, standings := m.leader(), x.monitor.Standings()
			var servers []ranking.Server
			for j, other := range m.machines {
				its := standings[other.name]
				servers = append(servers, ranking.Server{
					ID: uint64(j + 1), Sick: its.Unfit || unfit.Aside(m.node(other)), Overloaded: its.Overloaded, Doubtful: !its.Sound,
					Statement: ranking.Statement{Relieved: voters[j].Relieved()},
				})
			}
			voters[i].Self = uint64(i + 1)
			if why := voters[i].Next(time.Now(), uint64(slices.Index(m.machines, leader)+1), servers).Ask; why != ranking.None {
				m.t.Logf("%s: %s takes the lead: %s (%s)", time.Now().Format(time.TimeOnly), x.name, why, standings[leader.name].Trouble.Cause)
				m.preferred.Store(x)
				moved(leader, x)
			}
		}
	}
}

func TestTheLoadOfLeadingSetsNoServerAside(t *testing.T) {
	for _, wait := range []time.Duration{300 * time.Millisecond, 450 * time.Millisecond, s, 2 * s} {
		t.Run(fmt.Sprint(wait), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				m, moves := newModel(t, 1), 0
				m.quiet("a load that follows the lead", func() {
					ctx, cancel := context.WithTimeout(t.Context(), 8*time.Minute)
					defer cancel()
					m.set(m.leader(), faults{cpu: wait})
					m.rankUntil(ctx, func(from, to *machine) {
						moves++
						m.set(to, faults{cpu: wait})
						time.AfterFunc(3*s, func() { m.set(from, faults{}) })
					})
				})
				if moves > 2 {
					t.Errorf("the lead has moved %d times", moves)
				}
			})
		})
	}
}

func TestAStarvedLeaderLosesTheLeadAndThenItsWork(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newModel(t, 1)
		ctx, cancel := context.WithCancel(t.Context())
		var wg sync.WaitGroup
		defer wg.Wait()
		defer cancel()
		wg.Go(func() { m.rankUntil(ctx, func(_, _ *machine) {}) })
		x := m.leader()
		m.set(x, faults{cpu: s})
		lead := m.within(15*s, "the lead moves", func() bool { return m.leader() != x })
		work := m.within(15*s, "the server is set aside", func() bool { return slices.Equal(m.tainted(), []string{x.name}) })
		t.Logf("the lead has moved after %s, and the server is set aside %s later", lead, work)
	})
}
