package rollout

import (
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/internal/prose"
)

// searches counts the sites whose search keeps the current wave from passing.
type searches struct{ running, unexplained int }

// countSearch counts a site that has yet to find out which release stopped its trade, and reports whether it was one.
// Such a site is neither a failure nor evidence, and has no deadline.
func (l *look) countSearch(s *Site, c *Counts, wave int) bool {
	search, finished := s.Trade.Search, l.p.Undo || l.st.State == Done
	switch {
	case !s.Told, search == "", s.Verdict == RolledBack:
		return false
	// Another app's release may have degraded this one. The failures behind a halt stay, so that a resume forgives them.
	case s.Verdict == Failed && (search == wire.Unexplained || l.st.State == Halted):
		return false
	// Suspects are not healthy. Other releases' searches must not stall a long rollout at every site that it has passed.
	case s.Verdict == Healthy && (finished || wave != l.st.Wave):
		return false
	}
	if s.Reachable {
		c.Changing++
	} else {
		c.Unreachable++
	}
	if finished || wave == Later || l.p.Promote > wave {
		return true
	}
	// The site keeps its slot, or a release without a way back could close one site after another and never halt.
	l.busyAll++
	if search == wire.Unexplained || !s.Reachable {
		l.searches.unexplained++
	} else {
		l.searches.running++
	}
	return true
}

// text continues a sentence about the current wave, and is empty if no site searches.
func (s searches) text() string {
	switch {
	case s.unexplained > 0:
		return " waits for " + prose.Count(s.unexplained, "site") + " where no release explains the outage " +
			"(see atoll fleet status); the rollout continues when trade resumes there, or when a person promotes it"
	case s.running > 0:
		return " waits for " + prose.Count(s.running, "site") + " to find out whether a recent release stopped the trade"
	}
	return ""
}
