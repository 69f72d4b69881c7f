package engine_test

import (
	"slices"
	"testing"
	"time"

	"github.com/atollhq/atoll/pkg/volume/engine"
)

// patientSite has a timeout that no test waits for by accident.
func patientSite(t *testing.T) (*site, *owner) {
	t.Parallel()
	s := newSite(t, size, false, "a", "b", "c")
	s.timeout = 8 * time.Second
	a := s.start("a")
	s.untilCurrent(a, 3)
	return s, a
}

func (s *site) untilDroppedAsSilent(a *owner, node string) {
	s.t.Helper()
	s.until(a, "dropped the copy for its silence", func(state engine.State) bool {
		return slices.ContainsFunc(state.Copies, func(c engine.CopyState) bool {
			return c.Node == node && c.Health == engine.Unreachable && c.Error == "the node does not answer"
		})
	})
}

func TestADeadThirdCopyIsDroppedBeforeTheTimeout(t *testing.T) {
	for name, die := range map[string]func(*site, *owner) <-chan error{
		"before a write that fills the socket": func(s *site, a *owner) <-chan error {
			s.nodes["c"].cut.Store(true)
			return background(func() error { return commit(a, blocks(64, 1), 0) })
		},
		"while the volume is idle": func(s *site, a *owner) <-chan error {
			s.nodes["c"].cut.Store(true)
			s.untilDroppedAsSilent(a, "c")
			return background(func() error { return commit(a, blocks(64, 1), 0) })
		},
		"during its flush": func(s *site, a *owner) <-chan error {
			s.slowDown("c", time.Hour)
			done := background(func() error { return commit(a, blocks(64, 1), 0) })
			stillWaits(s.t.(*testing.T), done)
			s.nodes["c"].cut.Store(true)
			return done
		},
	} {
		t.Run(name, func(t *testing.T) {
			s, a := patientSite(t)
			must(t, result(t, die(s, a)))
			if current := s.stored().Current; !slices.Equal(current, []string{"a", "b"}) {
				t.Errorf("the commit was acknowledged with the current copies %v", current)
			}
			s.untilDroppedAsSilent(a, "c")

			s.slowDown("c", 0)
			s.nodes["c"].cut.Store(false)
			s.untilCurrent(a, 3)
			s.sameData()
		})
	}
}

func TestAPausedReplicatorIsNotTakenForDead(t *testing.T) {
	s, a := patientSite(t)
	swaps := s.swaps.Load()
	s.nodes["c"].paused.Store(true)
	done := background(func() error { return commit(a, blocks(1, 1), 0) })
	for range 15 {
		stillWaits(t, done)
	}
	s.nodes["c"].paused.Store(false)
	must(t, result(t, done))
	if s.swaps.Load() != swaps {
		t.Errorf("the record was changed: %+v", s.stored())
	}
}

func TestASilentSecondCopyKeepsItsSession(t *testing.T) {
	s, a := patientSite(t)
	s.powerOff("b")
	s.untilCurrent(a, 2)
	must(t, commit(a, blocks(1, 1), 0))
	swaps := s.swaps.Load()
	s.nodes["c"].cut.Store(true)
	done := background(func() error { return commit(a, blocks(1, 2), 0) })
	for range 15 {
		stillWaits(t, done)
	}
	s.nodes["c"].cut.Store(false)
	must(t, result(t, done))
	if s.swaps.Load() != swaps {
		t.Errorf("the record was changed: %+v", s.stored())
	}
}

func TestANodeThatIsGivenUpIsStillWaitedForIfItHasTheOnlyCurrentCopy(t *testing.T) {
	s, a := threeCopies(t)
	s.powerOff("b")
	s.untilCurrent(a, 2)
	must(t, commit(a, blocks(1, 3), 0))
	s.powerOff("a")
	s.powerOn("b")
	s.nodes["a"].givenUp.Store(true)
	s.nodes["c"].givenUp.Store(true)
	expect(t, s.start("b"), blocks(1, 3), 0)
}
