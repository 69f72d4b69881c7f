package vip_test

import (
	"net/netip"
	"slices"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

func (r *referee) setLeaderless(leaderless [3]bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.leaderless = leaderless
}

// holders returns the servers that answered a client within the next d.
func (s *shop) holders(d time.Duration) (names []string) {
	began := time.Now()
	time.Sleep(d)
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, x := range s.seen {
		if x.at.After(began) {
			names = append(names, x.who)
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// settlesOn waits until exactly these servers answer.
func (s *shop) settlesOn(why string, want ...string) {
	s.t.Helper()
	began := time.Now()
	for got := s.holders(300 * ms); !slices.Equal(got, want); got = s.holders(300 * ms) {
		if time.Since(began) > time.Minute {
			s.t.Fatalf("%s: %v answer, want %v", why, got, want)
		}
	}
	s.t.Logf("%s: %v after %s", why, want, time.Since(began).Round(100*ms))
}

func TestSurvivorOnARealLAN(t *testing.T) {
	s := open(t, netip.MustParsePrefix("192.168.77.0/24"), netip.MustParseAddr("192.168.77.250"))
	s.referee.elect(-1)
	s.referee.setLeaderless([3]bool{true})
	for n := range s.boxes {
		s.start(n)
	}
	s.settlesOn("no leader", "box0")

	s.referee.setLeaderless([3]bool{true, true, true})
	if got := s.holders(3 * time.Second); !slices.Equal(got, []string{"box0"}) {
		t.Errorf("with three servers that know no leader, %v answer", got)
	}

	s.referee.setLeaderless([3]bool{})
	if got := s.holders(time.Second); !slices.Equal(got, []string{"box0"}) {
		t.Errorf("while no leader has claimed the address, %v answer", got)
	}

	s.referee.setLeaderless([3]bool{true})
	s.referee.elect(1)
	s.settlesOn("a leader that the holder does not know of", "box1")

	s.pull(true)
	s.settlesOn("split LAN", "box0", "box1")
	s.pull(false)
	s.settlesOn("healed LAN", "box1")

	s.signal(1, unix.SIGKILL)
	s.referee.setLeaderless([3]bool{false, false, true})
	s.settlesOn("the leader is killed", "box2")
	s.signal(2, unix.SIGSTOP)
	s.settlesOn("the survivor hangs")
}
