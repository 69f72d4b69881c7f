package alert

import (
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"slices"
	"time"

	"github.com/atollhq/atoll/fleet/api/hubapi/alertapi"
)

const (
	// groupFrom is how many problems must begin together to share an alert.
	groupFrom = 3
	// burstLimit is how many alerts of a type open within its join window. Further problems share one, whatever their cause.
	burstLimit = 10
	// growFor ends the growth of an alert, which in a large fleet could go on for ever.
	growFor = 30 * time.Minute
)

// Group is one alert.
type Group struct {
	ID      string    `json:"id"`
	Scope   Scope     `json:"scope"`
	Opened  time.Time `json:"opened"`
	Grew    time.Time `json:"grew"`
	Members []*Member `json:"members"` // by site and subject
	// Acks are shared by the members, because an alert may have thousands. Later ones have higher keys.
	Acks map[int]alertapi.Acknowledgement `json:"acks,omitempty"`
}

// Scope says which problems belong in a group.
type Scope struct {
	Type  string `json:"type"`
	By    string `json:"by"`
	Cause string `json:"cause,omitempty"`
	Site  string `json:"site,omitempty"`
}

// The values of Scope.By.
const (
	alone   = "alone" // one problem
	byCause = "cause"
	bySite  = "site"
	byType  = "type" // beyond burstLimit
)

// shared returns the scopes in which a problem may share an alert, the preferred one first.
func shared(alertType, cause, site string) [2]Scope {
	return [2]Scope{{Type: alertType, By: byCause, Cause: cause}, {Type: alertType, By: bySite, Site: site}}
}

func (c *candidate) shared() [2]Scope { return shared(c.Type, c.Cause, c.Site) }

// nearlyDue reports whether a problem has lasted long enough to be announced with others that are due. Without this
// the first sites of an outage would each get their own alert. Half the wait keeps out the sites that just reconnect.
func (c *candidate) nearlyDue(now time.Time) bool {
	due := c.due()
	return due.Sub(now) <= min(max(due.Sub(c.began())/2, 10*time.Second), 3*time.Minute)
}

// grouping is one pass's view of the alerts that are young enough to take or to attract further problems.
type grouping struct {
	state   *State
	now     time.Time
	growing map[Scope]*Group
	near    map[Scope][]*candidate
	alone   map[Scope]int  // recent alerts of one problem
	opened  map[string]int // recent alerts, by type
}

// fire turns the candidates that are due into members of groups.
func (s *State) fire(now time.Time) (changed bool) {
	var due []*candidate
	for _, c := range s.pending {
		// The second pass is the earliest, so that reports which arrive together are seen together.
		if c.seen.Equal(now) && c.first.Before(now) && !c.due().After(now) {
			due = append(due, c)
		}
	}
	if len(due) == 0 {
		return false
	}
	g := s.newGrouping(now)
	// Common causes first, so that they do not end up beyond burstLimit.
	slices.SortFunc(due, func(a, b *candidate) int {
		if a.Cause != b.Cause || a.Type != b.Type {
			if more := len(g.near[b.shared()[0]]) - len(g.near[a.shared()[0]]); more != 0 {
				return more
			}
		}
		return a.compare(b.Key)
	})
	for _, c := range due {
		if s.firing[c.Key] == nil {
			g.add(g.groupFor(c), c)
		}
	}
	for _, group := range s.Groups {
		if group.Grew.Equal(now) {
			slices.SortFunc(group.Members, func(a, b *Member) int { return a.compare(b.Key) })
		}
	}
	return true
}

func (s *State) newGrouping(now time.Time) *grouping {
	g := &grouping{state: s, now: now, growing: map[Scope]*Group{}, near: map[Scope][]*candidate{}, alone: map[Scope]int{}, opened: map[string]int{}}
	for _, c := range s.pending {
		if c.seen.Equal(now) && c.nearlyDue(now) {
			for _, scope := range c.shared() {
				g.near[scope] = append(g.near[scope], c)
			}
		}
	}
	for _, group := range s.Groups {
		scope, window := group.Scope, joinWindow(group.Scope.Type)
		if IsHalt(scope.Type) || (scope.By != alone && now.Sub(group.Grew) < window && now.Sub(group.Opened) < growFor) {
			g.growing[scope] = group
		}
		if now.Sub(group.Opened) >= window {
			continue
		}
		g.opened[scope.Type]++
		if scope.By == alone {
			for _, wider := range shared(scope.Type, scope.Cause, scope.Site) {
				g.alone[wider]++
			}
		}
	}
	return g
}

func (g *grouping) groupFor(c *candidate) *Group {
	scopes := c.shared()
	for _, scope := range scopes {
		if group := g.growing[scope]; group != nil {
			return group
		}
	}
	if IsHalt(c.Type) { // one alert for each run or update, however few of its sites have failed
		g.growing[scopes[0]] = g.open(scopes[0], c)
		return g.growing[scopes[0]]
	}
	if rest := (Scope{Type: c.Type, By: byType}); g.opened[c.Type] >= burstLimit {
		if g.growing[rest] == nil {
			g.growing[rest] = g.open(rest, c)
		}
		return g.growing[rest]
	}
	for _, scope := range scopes {
		near := slices.DeleteFunc(g.near[scope], func(other *candidate) bool { return g.state.firing[other.Key] != nil })
		if g.near[scope] = near; len(near)+g.alone[scope] < groupFrom {
			continue
		}
		group := g.open(scope, c)
		g.growing[scope] = group
		for _, other := range near {
			if other != c {
				g.add(group, other)
			}
		}
		return group
	}
	return g.open(Scope{Type: c.Type, By: alone, Cause: c.Cause, Site: c.Site}, c)
}

func (g *grouping) open(scope Scope, first *candidate) *Group {
	group := &Group{ID: idOf(first.Key, g.now.UnixNano()), Scope: scope, Opened: g.now}
	g.state.Groups = append(g.state.Groups, group)
	g.opened[scope.Type]++
	return group
}

func (g *grouping) add(group *Group, c *candidate) {
	s := g.state
	since := c.began()
	if !c.Stopped.IsZero() { // the candidate may have outlived an earlier, short outage
		since = c.Stopped
	}
	m := &Member{Key: c.Key, Text: c.Text, Since: since.UTC().Truncate(time.Second), Critical: c.Critical, labels: c.Labels, seen: g.now}
	m.Remedy, m.fired, m.release = c.Remedy, g.now, c.Release
	if before, returned := s.resolved[c.Key]; returned {
		m.Flaps = before.flaps + 1
	}
	group.Members, group.Grew = append(group.Members, m), g.now
	s.firing[c.Key] = m
	delete(s.pending, c.Key)
	delete(s.resolved, c.Key)
}

func idOf(parts ...any) string {
	sum := sha256.Sum256(fmt.Appendln(nil, parts...))
	return hex.EncodeToString(sum[:8])
}
