package alert

import (
	"maps"
	"slices"
	"time"

	"github.com/atollhq/atoll/fleet/api/hubapi/alertapi"
)

// flapMemory is how long after its resolution a problem that returns counts as flapping.
const flapMemory = time.Hour

// resolveAfter is how long a problem must be gone, by how often it has returned. A problem that keeps returning stays
// one alert.
func resolveAfter(flaps int) time.Duration {
	return [...]time.Duration{15 * time.Second, 5 * time.Minute, 30 * time.Minute}[min(max(flaps, 0), 2)]
}

// State is the firing alerts, and the problems that may become ones. Only Groups needs to be stored: the rest can only
// delay an alert or hasten a resolution. The zero value has no alerts.
type State struct {
	Groups []*Group `json:"groups"`

	firing   map[Key]*Member
	pending  map[Key]*candidate
	resolved map[Key]resolution
	revision int
}

// Revision changes whenever the summary of some reader may have. Unlike a change that Step reports, that includes the
// labels of sites and the texts of problems.
func (s *State) Revision() int { return s.revision }

// Member is a firing problem. It stays in its group until it is resolved, even if its cause is reworded.
type Member struct {
	Key
	Text     string    `json:"text"`
	Since    time.Time `json:"since,omitzero"`
	Critical bool      `json:"critical,omitempty"` // never lowered, so that a value near a threshold sends nothing
	Flaps    int       `json:"flaps,omitempty"`
	Remedy   string    `json:"remedy,omitempty"`
	Ack      int       `json:"ack,omitempty"` // key in Group.Acks; 0 for none

	labels map[string]string
	seen   time.Time // zero until a pass of this process has found the problem
	fired  time.Time // zero if an earlier process fired it
	gone   time.Time // zero while the problem is present

	release string // Finding.Release when the problem was last present before a recovery
	news    bool   // the present outage follows another release, and nobody has been told
	ended   bool   // a new problem takes this one's place in this pass
}

// followOutage keeps a damped CannotTrade true to the present outage. One that is news ends the alert once it has
// lasted long enough for an alert of its own.
func (m *Member) followOutage(f *Finding, now time.Time) (changed bool) {
	if m.Type != alertapi.CannotTrade || f.Stale {
		return false
	}
	if !m.gone.IsZero() && f.Stopped.After(m.Since) {
		m.Since, m.news, changed = f.Stopped.UTC(), m.release != f.Release, true
	}
	if !m.news {
		m.release = f.Release
	}
	m.ended = m.news && !now.Before(latest(m.Since.Add(f.Delay), f.NotBefore))
	return changed
}

// candidate is a problem that has not fired yet.
type candidate struct {
	Finding
	first, seen time.Time
	worsened    time.Time // when a warning last became critical
}

type resolution struct {
	at    time.Time
	flaps int
}

// began is the earlier of the site's claim and the hub's first sight, because a site's clock may be ahead.
func (c *candidate) began() time.Time {
	if c.Since.IsZero() || c.first.Before(c.Since) {
		return c.first
	}
	return c.Since
}

// due does not count the time as a warning towards the shorter delay of a critical problem: a volume that has lacked a
// copy for minutes may still take seconds to move.
func (c *candidate) due() time.Time {
	began := c.began()
	if c.Critical && c.Since.IsZero() {
		began = latest(began, c.worsened)
	}
	return latest(began.Add(c.Delay), c.NotBefore)
}

// Step advances the state to the findings of this moment, and reports whether Groups must be stored again.
func (s *State) Step(found []Finding, now time.Time) (changed bool) {
	defer func() {
		if changed {
			s.revision++
		}
	}()
	s.index()
	changed = s.observe(found, now)
	s.hastenAfterOutage(now)
	changed = s.resolve(now, nil) || changed
	if !s.fire(now) {
		return changed
	}
	// What a site had before its new verdict is over. If it returned while still recovering, nobody would be told.
	s.resolve(now, s.newVerdicts(now))
	return true
}

// Snapshot returns the alerts of a hub that has made no pass yet. A problem whose beginning is unknown counts as old.
func Snapshot(found []Finding, now time.Time) *State {
	s := &State{}
	s.index()
	s.observe(found, now)
	for _, c := range s.pending {
		if c.Since.IsZero() || c.Since.After(now) {
			c.Delay = 0
		}
		c.first = now.Add(-time.Nanosecond)
	}
	s.fire(now)
	for _, g := range s.Groups {
		g.ID = idOf(g.Members[0].Key) // the same for the next reader
	}
	for i := range found {
		if m := s.firing[found[i].Key]; m != nil {
			m.Since = found[i].Since.UTC()
		}
	}
	return s
}

// index prepares a new or a decoded state.
func (s *State) index() {
	if s.firing != nil {
		return
	}
	s.firing, s.pending, s.resolved = map[Key]*Member{}, map[Key]*candidate{}, map[Key]resolution{}
	for _, g := range s.Groups {
		for _, m := range g.Members {
			s.firing[m.Key] = m
		}
	}
}

func (s *State) observe(found []Finding, now time.Time) (changed bool) {
	for i := range found {
		f := &found[i]
		m := s.firing[f.Key]
		if m != nil {
			changed = m.followOutage(f, now) || changed
		}
		if m != nil && !m.ended {
			if f.Critical && !m.Critical {
				changed, m.Ack = true, 0
			}
			if m.seen.IsZero() || m.Text != f.Text || !maps.Equal(m.labels, f.Labels) {
				s.revision++
			}
			m.Text, m.Critical, m.labels, m.seen, m.gone = f.Text, m.Critical || f.Critical, f.Labels, now, time.Time{}
			m.Remedy = f.Remedy
			continue
		}
		if f.Stale {
			continue
		}
		c := s.pending[f.Key]
		if c == nil || (f.Type == alertapi.SiteLost && !f.Since.Equal(c.Since)) { // mayBeAwayFor applies to each absence
			c = &candidate{first: now}
			s.pending[f.Key] = c
		} else if f.Critical && !c.Critical {
			c.worsened = now
		}
		c.Finding, c.seen = *f, now
	}
	// A candidate outlives short gaps, or an app in a crash loop would never have failed for long enough.
	maps.DeleteFunc(s.pending, func(_ Key, c *candidate) bool { return now.Sub(c.seen) > min(c.Delay, time.Minute) })
	return changed
}

// resolve ends the problems that have been gone for long enough, and at once those that are gone from the given sites.
func (s *State) resolve(now time.Time, sites map[string]bool) (changed bool) {
	maps.DeleteFunc(s.resolved, func(_ Key, r resolution) bool { return now.Sub(r.at) > flapMemory })
	for _, g := range s.Groups {
		g.Members = slices.DeleteFunc(g.Members, func(m *Member) bool {
			if m.seen.Equal(now) {
				return false
			}
			if m.gone.IsZero() {
				m.gone = now
			}
			// A halt ends by a user's action, and does not flap.
			if now.Sub(m.gone) < resolveAfter(m.Flaps) && !sites[m.Site] && !m.ended && !IsHalt(m.Type) {
				return false
			}
			delete(s.firing, m.Key)
			s.resolved[m.Key], changed = resolution{now, m.Flaps}, true
			return true
		})
	}
	s.Groups = slices.DeleteFunc(s.Groups, func(g *Group) bool { return len(g.Members) == 0 })
	return changed
}
