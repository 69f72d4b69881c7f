package engine_test

import (
	"slices"
	"testing"
	"time"

	"github.com/atollhq/atoll/pkg/volume/engine"
)

func (s *site) slowDown(name string, flush time.Duration) {
	s.nodes[name].slow.Store(int64(flush))
	s.t.Cleanup(func() { s.nodes[name].slow.Store(0) })
}

func isSlow(state engine.State, node string) bool {
	return slices.ContainsFunc(state.Copies, func(c engine.CopyState) bool { return c.Node == node && c.Health == engine.Slow })
}

func (s *site) commitUntilDropped(a *owner, node string) {
	s.t.Helper()
	for deadline := time.Now().Add(longWait); s.stored().IsCurrent(node); {
		must(s.t, commit(a, blocks(1, 7), 0))
		if time.Now().After(deadline) {
			s.t.Fatalf("commits still wait for %s: %+v", node, a.State())
		}
	}
}

func TestCommitsGoOnWithoutASlowThirdCopy(t *testing.T) {
	for _, slow := range []struct {
		node  string
		flush time.Duration
	}{{"b", 300 * time.Millisecond}, {"c", 300 * time.Millisecond}, {"c", time.Hour}} {
		t.Run(slow.node+" takes "+slow.flush.String(), func(t *testing.T) {
			s, a := threeCopies(t)
			s.slowDown(slow.node, slow.flush)
			s.commitUntilDropped(a, slow.node)
			state := s.until(a, "reported the slow copy", func(state engine.State) bool { return isSlow(state, slow.node) })
			for _, c := range state.Copies {
				if c.Node == slow.node && c.Error != "the copy is too slow: it has delayed commits by 1s" {
					t.Errorf("the copy was dropped with %q", c.Error)
				}
			}
			must(t, commit(a, blocks(2, 8), 0))

			s.slowDown(slow.node, 0)
			s.untilCurrent(a, 3)
			s.sameData()
		})
	}
}

func TestEquallySlowCopiesStayCurrent(t *testing.T) {
	s, a := threeCopies(t)
	s.slowDown("b", 3*s.timeout/2)
	s.slowDown("c", 3*s.timeout/2)
	must(t, commit(a, blocks(1, 1), 0))
	if state := a.State(); isSlow(state, "b") || isSlow(state, "c") {
		t.Errorf("a copy was dropped although no other had answered: %+v", state)
	}
}

func TestCommitsStaySlowWhileTheDatastoreIsAway(t *testing.T) {
	s, a := threeCopies(t)
	s.datastoreDown.Store(true)
	s.slowDown("c", 3*s.timeout/2)
	for i := range byte(3) {
		must(t, result(t, background(func() error { return commit(a, blocks(1, i), 0) })))
	}
	s.datastoreDown.Store(false)
	s.commitUntilDropped(a, "c")
}

func TestASlowSecondCopyIsWaitedFor(t *testing.T) {
	s, a := threeCopies(t)
	s.slowDown("c", 3*s.timeout/2)
	s.commitUntilDropped(a, "c")
	s.powerOff("b")
	must(t, result(t, background(func() error { return commit(a, blocks(1, 2), 0) })))
	must(t, result(t, background(func() error { return commit(a, blocks(1, 3), 0) })))
	if current := s.stored().Current; !slices.Equal(current, []string{"a", "c"}) {
		t.Fatalf("the current copies are %v", current)
	}

	s.slowDown("c", 0)
	s.powerOff("a")
	s.powerOn("b")
	expect(t, s.start("b"), blocks(1, 3), 0)
}
