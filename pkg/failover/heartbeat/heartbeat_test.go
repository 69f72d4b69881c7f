package heartbeat_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/atollhq/atoll/internal/retry"
	"github.com/atollhq/atoll/pkg/failover/heartbeat"
)

// lan connects servers whose links can be slow, or cut in either direction.
type lan struct {
	mu      sync.Mutex
	members []heartbeat.Member
	servers map[string]*heartbeat.Heartbeat
	delay   map[[2]string]time.Duration
	renewed map[string]time.Time
	gaps    map[string][][2]time.Time // from when one renewal was sent until the next has arrived
}

const cut = time.Hour

func newLAN(t *testing.T, voters, learners int) *lan {
	l := &lan{
		servers: map[string]*heartbeat.Heartbeat{}, delay: map[[2]string]time.Duration{},
		renewed: map[string]time.Time{}, gaps: map[string][][2]time.Time{},
	}
	for i := range voters + learners {
		id := fmt.Sprint(i)
		l.members = append(l.members, heartbeat.Member{ID: id, Voter: i < voters})
		l.servers[id] = heartbeat.New(heartbeat.Config{
			Self: id,
			Members: func() []heartbeat.Member {
				l.mu.Lock()
				defer l.mu.Unlock()
				return l.members
			},
			Send: func(ctx context.Context, to string) (heartbeat.Answer, error) {
				if !l.carry(ctx, id, to) {
					return heartbeat.Answer{}, ctx.Err()
				}
				answer, err := l.servers[to].Hear(id)
				l.carry(ctx, to, id)
				return answer, errors.Join(err, ctx.Err())
			},
			Renew: func(sent time.Time) {
				l.mu.Lock()
				defer l.mu.Unlock()
				if sent.After(l.renewed[id]) {
					l.gaps[id], l.renewed[id] = append(l.gaps[id], [2]time.Time{l.renewed[id], time.Now()}), sent
				}
			},
		})
	}
	var wg sync.WaitGroup
	t.Cleanup(wg.Wait)
	for _, h := range l.servers {
		wg.Go(func() { _ = h.Run(t.Context(), func() {}) }) // it does not fail
	}
	time.Sleep(3 * time.Second)
	return l
}

func (l *lan) carry(ctx context.Context, from, to string) bool {
	l.mu.Lock()
	delay := l.delay[[2]string{from, to}]
	l.mu.Unlock()
	return retry.Sleep(ctx, time.Millisecond+delay)
}

func (l *lan) set(delay func(from, to string) time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, from := range l.members {
		for _, to := range l.members {
			l.delay[[2]string{from.ID, to.ID}] = delay(from.ID, to.ID)
		}
	}
}

// lapsed reports whether a server has lately gone so long without a renewal.
func (l *lan) lapsed(id string, length time.Duration) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, gap := range append(l.gaps[id], [2]time.Time{l.renewed[id], time.Now()}) {
		if gap[1].Sub(gap[0]) >= length && time.Since(gap[1]) <= time.Second {
			return true
		}
	}
	return false
}

func TestASilentServerHasNotRenewedItsLease(t *testing.T) {
	for seed := range uint64(12) {
		synctest.Test(t, func(t *testing.T) {
			random := rand.New(rand.NewPCG(seed, 0))
			l, long := newLAN(t, 3+int(seed%3), int(seed%2)), 0
			for range 15 {
				victim := fmt.Sprint(random.IntN(len(l.members)))
				l.set(func(from, to string) time.Duration {
					if random.IntN(20) == 0 || ((from == victim || to == victim) && random.IntN(5) > 0) {
						return cut
					}
					return time.Duration(random.IntN(300)) * time.Millisecond
				})
				for range 1 + random.IntN(40) {
					time.Sleep(150 * time.Millisecond)
					for witness, h := range l.servers {
						length, known := h.Silence(victim)
						if known && length > time.Second {
							long++
							if !l.lapsed(victim, length) {
								t.Fatalf("seed %d: %s has not heard %s for %s, which has renewed its lease", seed, witness, victim, length)
							}
						}
					}
				}
			}
			if long == 0 {
				t.Errorf("seed %d: no server was ever silent", seed)
			}
		})
	}
}

func TestOneVoterOfTwoRenewsTheLease(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newLAN(t, 3, 0)
		l.set(func(from, to string) time.Duration {
			if from == "0" || to == "0" {
				return cut
			}
			return 0
		})
		time.Sleep(3 * time.Second)
		if l.lapsed("1", 300*time.Millisecond) || l.lapsed("2", 300*time.Millisecond) {
			t.Error("the others' leases have lapsed")
		}
		if length, known := l.servers["1"].Silence("0"); !known || length < 2900*time.Millisecond {
			t.Errorf("silent for %s, known: %t", length, known)
		}
		l.mu.Lock()
		l.members = append(l.members[:2:2], heartbeat.Member{ID: "2"})
		l.mu.Unlock()
		time.Sleep(2 * time.Second)
		if _, known := l.servers["1"].Silence("0"); known {
			t.Error("the silence counts although that server may know other voters")
		}
		if _, err := l.servers["1"].Hear("stranger"); !errors.Is(err, heartbeat.ErrStranger) {
			t.Errorf("a stranger gets %v", err)
		}
	})
}
