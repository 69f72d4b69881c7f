package rollout

import (
	"fmt"

	"github.com/atollhq/atoll/internal/prose"
)

// countMetrics counts a healthy site at which the release has not passed its metric rules, and reports whether it was
// one. Such a site has finished its change, so it takes no slot and has no deadline. Once the rollout is done or undone,
// only the state of the apps counts: an outage at a payment provider must not stop an approved release.
func (l *look) countMetrics(s *Site, c *Counts, wave int) bool {
	if !s.Told || s.Verdict != Healthy || l.p.Undo || l.st.State == Done || (!s.Breached && s.Measuring.IsZero()) {
		return false
	}
	switch {
	case s.Breached:
		c.Failed++
		return true
	case s.Reachable:
		c.Changing++
	default:
		c.Unreachable++
	}
	if wave == Later {
		return true
	}
	l.unproven[wave].all++
	if until := s.Measuring.Add(LongestWait); s.Reachable && l.now.Before(until) {
		l.unproven[wave].awaited++
		l.wake(until)
	}
	return true
}

// unproven counts a wave's sites whose metric rules lack events. A site that is offline, or has been idle for a week, is
// not awaited.
type unproven struct{ all, awaited int }

// awaitsEvents reports whether the current wave waits for metric rules. However long its sites are idle, a wave does not
// pass until one of them has answered.
func (l *look) awaitsEvents() bool {
	u := l.unproven[l.st.Wave]
	return u.awaited > 0 || (u.all > 0 && l.st.Waves[l.st.Wave].answered() == 0)
}

func (l *look) eventsText(wave string) string {
	n := l.unproven[l.st.Wave].all
	return fmt.Sprintf("%s waits for events: %s %s the release and %s yet to judge its metric rules (see atoll fleet why); "+
		"promote passes the wave without them", wave, prose.Count(n, "site"), prose.Pick(n, "runs", "run"), prose.Pick(n, "has", "have"))
}
