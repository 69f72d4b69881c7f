package rollout

import (
	"fmt"

	"github.com/atollhq/atoll/internal/prose"
)

// A rollout without waves has no list of canaries: they are the first members that can take the release. A list would
// stall the fleet whenever its sites are offline, frozen, or have the day's last window.

// canaries counts the members that have the release while Policy.Canaries limits the rollout.
type canaries struct{ proven, trying int }

// countCanary counts a member by the result of countOne. A site that is slow, idle or gone gives its place to another.
func (l *look) countCanary(s *Site, one Counts) {
	until := s.begun().Add(l.p.Deadline)
	if gone := s.Since.Add(l.p.Grace); !s.Reachable && gone.Before(until) {
		until = gone
	}
	switch {
	case !s.Told, one.failures() > 0:
	case one.Healthy > 0 && !s.Trade.Closed:
		l.canaries.proven++
	case one.Healthy == 0 && s.Stage != Staged && l.now.Before(until):
		l.canaries.trying++
		l.wake(until)
	}
}

// awaitsCanaries reports whether too few sites are healthy with the release for all others to get it.
func (l *look) awaitsCanaries() bool {
	return l.canaries.proven < l.p.Canaries && l.p.Promote == 0
}

// keepToCanaries drops the chosen sites for which no canary's place is free.
func (l *look) keepToCanaries() {
	if l.awaitsCanaries() {
		free := max(l.p.Canaries-l.canaries.proven-l.canaries.trying, 0)
		l.out = l.out[:min(len(l.out), free)]
	}
}

func (l *look) canariesText(w Counts) string {
	return fmt.Sprintf("%s must be healthy first: %d healthy, %d changing, %d to go",
		prose.Count(l.p.Canaries, "canary site"), l.canaries.proven, w.Changing, w.Waiting) + stagingText(w)
}
