package rollout

import (
	"time"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/internal/prose"
)

// Trade is what a site's verdict says about a release. The zero value has no objection.
type Trade struct {
	// UndecidedUntil is when the other fields begin to count, if the verdict stays as it is.
	UndecidedUntil time.Time
	// Closed means that the site is not known to trade, and Blamed that the release is taken for the cause.
	Closed, Blamed bool
	// Search is set while the site looks for the cause itself. Unlike the other fields, it applies to unhealthy apps too.
	Search wire.Search
}

// countTrade counts a site whose apps are healthy and whose verdict objects, and reports whether it was one. As with
// metric rules, an outage has no say once the rollout is done or undone.
func (l *look) countTrade(s *Site, c *Counts, wave int) bool {
	if !s.Told || s.Verdict != Healthy || l.p.Undo || l.st.State == Done {
		return false
	}
	switch t := s.Trade; {
	case l.now.Before(t.UndecidedUntil):
		l.wake(t.UndecidedUntil)
		if l.busyAll++; wave != Later {
			l.busy[wave]++
		}
	case t.Blamed:
		c.Failed++
		l.stoppedTrading++
		return true
	case t.Closed && wave != Later && wave < l.lastWave: // the last wave has no further sites to protect
		l.notTrading[wave]++
	default:
		return false
	}
	if s.Reachable {
		c.Changing++
	} else {
		c.Unreachable++
	}
	return true
}

// awaitsTrade reports whether all sites that run the release in the current wave were unable to show that it trades.
func (l *look) awaitsTrade() bool {
	return l.notTrading[l.st.Wave] > 0 && l.st.Waves[l.st.Wave].answered() == 0
}

func (l *look) tradeText() string {
	if l.stoppedTrading == 0 {
		return ""
	}
	return "; " + prose.Count(l.stoppedTrading, "site") + " stopped trading after the release and did not roll back: undo the rollout"
}
