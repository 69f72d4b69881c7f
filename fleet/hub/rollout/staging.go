package rollout

import (
	"fmt"
	"strings"

	"github.com/atollhq/atoll/internal/prose"
)

// Stage is how far a site is with a release that it was assigned and has not activated.
type Stage uint8

// The stages.
const (
	NotStaged Stage = iota // not assigned, or already activated
	Staging                // downloading while the previous release runs
	Staged                 // downloaded; waits for a window, a slot or the end of a hold
)

// LongestWait is how long a wave waits for a site's window, hold or download.
const LongestWait = longestOff

// pending counts the reachable sites that have yet to activate the release and are waited for.
func (c Counts) pending() int { return c.Waiting + c.Staging + c.Staged }

// tried reports whether the site's verdict is about the release. One of its apps may fail while another still waits.
func (s *Site) tried() bool { return s.Told || s.Stage != NotStaged }

// countPending counts a reachable site that has not activated the release, and reports whether it was one. Such a site
// is no evidence and has no deadline.
func (l *look) countPending(s *Site, c *Counts, wave int) bool {
	waits := s.Stage != NotStaged || (!s.Told && (s.Blocked || s.Queue))
	if !waits || !s.Reachable || (s.tried() && (s.Verdict == RolledBack || s.Verdict == Failed)) {
		return false
	}
	// A halt takes the site's turn away, and with it the deadline that made the failure count. The failure has to stay
	// visible, or resuming would not forgive it and the same site would halt the rollout again.
	if l.st.State == Halted && s.Stage == Staging && s.Verdict == Failing {
		c.Failed++
		return true
	}
	if !s.Told {
		l.countOlder(s)
	}
	slot := l.stagesInSlot(s)
	if slot {
		l.busyAll++
		l.wake(s.begun().Add(l.p.Deadline))
	}
	if !s.Postponed.IsZero() {
		c.Postponed++
		if wave >= 0 && l.now.Sub(s.Postponed) < LongestWait {
			l.closed[wave]++
			l.wake(s.Postponed.Add(LongestWait))
		}
		return true
	}
	switch s.Stage {
	case Staging:
		c.Staging++
	case Staged:
		c.Staged++
	default:
		c.Waiting++
	}
	if wave >= 0 && (s.Blocked || (s.Told && !slot)) {
		l.blocked++
	}
	return true
}

// stagesInSlot reports whether a site holds a slot while it downloads. It does because it activates without asking, but
// only until the deadline: then it is queued, so that a slow uplink keeps no other site waiting.
func (l *look) stagesInSlot(s *Site) bool {
	return s.Told && s.Stage == Staging && l.now.Before(s.begun().Add(l.p.Deadline))
}

// queue chooses the sites that are to stage the release without activating it. They take no slot. Sites that cannot be
// reached are included if away says so.
func (l *look) queue(away bool, which func(*Site) bool) {
	limited := l.p.Waves[l.st.Wave].AtOnce > 0
	for i := range l.sites {
		s := &l.sites[i]
		if !s.Queue || s.Held || (!s.Reachable && (!away || s.Told)) || !which(s) {
			continue
		}
		if !s.Told || s.Stage == Staged || (limited && !l.stagesInSlot(s)) {
			l.queued = append(l.queued, i)
		}
	}
}

// stagingText continues a sentence about counts, and is empty if no site stages or waits.
func stagingText(c Counts) string {
	var text strings.Builder
	for _, one := range []struct {
		n    int
		what string
	}{{c.Staging, "staging"}, {c.Staged, "staged and waiting"}, {c.Postponed, "postponed"}} {
		if one.n > 0 {
			fmt.Fprintf(&text, ", %d %s", one.n, one.what)
		}
	}
	return text.String()
}

// postponedText explains a wave that waits only for postponed sites.
func postponedText(wave string, n int) string {
	return fmt.Sprintf("no site of %s can try the release: %s postponed (see atoll fleet why); "+
		"it goes on when one activates the release, or when a person promotes it", wave, prose.Count(n, "site"))
}
