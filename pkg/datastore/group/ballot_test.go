package group_test

import (
	"fmt"
	"testing"
	"time"
)

func (n *node) flushIn(d time.Duration) {
	n.disk.mu.Lock()
	defer n.disk.mu.Unlock()
	n.disk.slow = func() time.Duration { return d }
}

// keepWriting writes through a member for a while, whatever comes of it.
func (n *node) keepWriting(length time.Duration) {
	for began := time.Now(); time.Since(began) < length; time.Sleep(200 * time.Millisecond) {
		go func() { _ = n.tryWrite(time.Second) }()
	}
	time.Sleep(time.Second)
}

func (n *node) term() uint64 {
	_, term := n.group.Leader()
	return term
}

func TestTwoOfThreeElectWithSlowDisks(t *testing.T) {
	for _, flush := range []time.Duration{700 * time.Millisecond, time.Second, 3 * time.Second, 20 * time.Second} {
		// The bits say which of the two is slow, whether both are, and whether they boot.
		for variant := range 8 {
			t.Run(fmt.Sprint(flush, "/", variant), func(t *testing.T) {
				bubble(t, 3, func(t *testing.T, w *world) { electWithSlowDisks(t, w, flush, variant) })
			})
		}
	}
}

func electWithSlowDisks(t *testing.T, w *world, flush time.Duration, variant int) {
	leader := w.leaderNode()
	left := w.others(leader)
	slow, other := left[variant&1], left[1-variant&1]
	slow.flushIn(flush)
	if variant&2 != 0 {
		other.flushIn(flush)
	}
	for _, n := range left {
		n.group.Prefer([]uint64{leader.id, other.id, slow.id})
	}
	other.keepWriting(3 * time.Second)
	before := other.term()
	leader.crash()
	if variant&4 != 0 {
		for _, n := range left {
			n.crash()
		}
		for _, n := range left {
			n.start()
		}
	}
	if variant < 2 { // the flushes under way and one vote, without a second election
		time.Sleep(2*time.Second + 3*flush)
		if id, term := other.group.Leader(); id != other.id || term != before+1 {
			t.Errorf("member %d leads in term %d, want %d in term %d", id, term, other.id, before+1)
		}
	}
	// The flushes under way, a vote and a first entry; then the same for a handover to the quicker disk.
	time.Sleep(4*time.Second + 7*flush)
	elected := other.group.Status()
	other.keepWriting(10*time.Second + 3*flush)
	if now := other.group.Status(); now.Leader == 0 || now.Term != elected.Term || now.Term > before+3 || now.Applied <= elected.Applied {
		t.Errorf("after term %d, the status was %+v, and is %+v", before, elected, now)
	}
}

func TestEquallySlowDisksKeepTheLeader(t *testing.T) {
	bubble(t, 3, func(t *testing.T, w *world) {
		leader := w.leaderNode()
		before := leader.term()
		for i, n := range w.list() {
			n.flushIn(1500*time.Millisecond + time.Duration(i)*130*time.Millisecond)
		}
		leader.keepWriting(time.Minute)
		if now := leader.term(); now != before {
			t.Errorf("the term has gone from %d to %d", before, now)
		}
	})
}

func TestTheSuccessorIsTheBestRanked(t *testing.T) {
	for name, end := range map[string]func(*node){"a stop": (*node).stop, "a death": (*node).crash} {
		for first := range 2 {
			t.Run(fmt.Sprint(name, "/", first), func(t *testing.T) {
				bubble(t, 3, func(t *testing.T, w *world) {
					leader := w.leaderNode()
					others := w.others(leader)
					leader.write(time.Second)
					for _, n := range w.list() {
						n.group.Prefer([]uint64{leader.id, others[first].id, others[1-first].id})
					}
					time.Sleep(time.Second)
					end(leader)
					if got := w.leaderNode(); got != others[first] {
						t.Errorf("member %d leads, want %d", got.id, others[first].id)
					}
				})
			})
		}
	}
}
