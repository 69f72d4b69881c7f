// Package window evaluates maintenance windows and freezes. Sites and the hub share it, so both reach the same answer.
//
// A rule covers an instant when the site's wall clock then shows a time inside the rule. On a night when daylight
// saving skips an hour, a window loses that hour; when an hour repeats, the window covers it twice. A site may change
// when no freeze covers the instant and either a window does or the site has no windows.
package window

import (
	"fmt"
	"slices"
	"time"
	_ "time/tzdata" // a node may have no zone files

	"github.com/atollhq/atoll/fleet/api/wire"
)

// Horizon is how far NextOpen and NextClose search.
const Horizon = 2 * 366 * 24 * time.Hour

// Calendar is a parsed wire.Schedule. It is immutable. A nil Calendar is always open.
type Calendar struct {
	zone             *time.Location
	all              []rule
	windows, freezes []rule  // those of one app
	edges            []int64 // seconds of the day at which the answer can change, ascending; the last is midnight
}

// New parses a schedule, and returns nil for a nil schedule. Loading the time zone reads a file, so keep the result.
func New(s *wire.Schedule) (*Calendar, error) {
	if s == nil {
		return nil, nil
	}
	zone, err := time.LoadLocation(s.TimeZone)
	if err != nil || s.TimeZone == "Local" {
		return nil, fmt.Errorf("unknown time zone %q: use an IANA name such as Europe/Berlin", s.TimeZone)
	}
	c := &Calendar{zone: zone, edges: []int64{day}}
	for _, w := range s.Rules() {
		r, err := parse(w)
		if err != nil {
			return nil, fmt.Errorf("window %s: %w", w.Name, err)
		}
		c.all = append(c.all, r)
		c.edges = append(c.edges, r.from, r.to)
	}
	slices.Sort(c.edges)
	c.edges = slices.Compact(c.edges)
	return c.For(""), nil
}

// For returns the calendar of an app, by its AppName. New returns the calendar of the apps that no rule names.
func (c *Calendar) For(app string) *Calendar {
	if c == nil {
		return nil
	}
	own := &Calendar{zone: c.zone, all: c.all, edges: c.edges}
	for _, r := range c.all {
		switch {
		case !AppliesTo(r.source, app):
		case r.source.Freeze:
			own.freezes = append(own.freezes, r)
		default:
			own.windows = append(own.windows, r)
		}
	}
	return own
}

// Check returns what is wrong with one rule.
func Check(w wire.Window) error {
	_, err := parse(w)
	return err
}

// State says whether a site may change at an instant.
type State struct {
	Open bool
	// Reason is wire.WaitFreeze or wire.WaitWindow when the site may not change.
	Reason wire.WaitReason
	// Rule names the freeze that is in force, or else the window that is open.
	Rule string
}

// At returns the state at t.
func (c *Calendar) At(t time.Time) State {
	if c == nil {
		return State{Open: true}
	}
	wall := c.wall(t)
	for _, r := range c.freezes {
		if r.covers(wall) {
			return State{Reason: wire.WaitFreeze, Rule: r.source.Name}
		}
	}
	for _, r := range c.windows {
		if r.covers(wall) {
			return State{Open: true, Rule: r.source.Name}
		}
	}
	if len(c.windows) > 0 {
		return State{Reason: wire.WaitWindow}
	}
	return State{Open: true}
}

// NextOpen returns the first instant from t on at which the site may change, or false if Horizon holds none.
func (c *Calendar) NextOpen(t time.Time) (time.Time, bool) { return c.next(t, true) }

// NextClose returns the first instant from t on at which the site may not change, or false if Horizon holds none.
func (c *Calendar) NextClose(t time.Time) (time.Time, bool) { return c.next(t, false) }

// Location is the site's time zone.
func (c *Calendar) Location() *time.Location {
	if c == nil {
		return time.UTC
	}
	return c.zone
}

// Format writes t for a person, in the site's time zone: "02:00 local on Sun 27 Dec".
func (c *Calendar) Format(t time.Time) string {
	if c == nil {
		return t.UTC().Format("15:04 UTC on Mon 2 Jan")
	}
	return t.In(c.zone).Format("15:04 local on Mon 2 Jan")
}

func (c *Calendar) next(t time.Time, open bool) (time.Time, bool) {
	for end := t.Add(Horizon); t.Before(end); t = c.nextEdge(t) {
		if c.At(t).Open == open {
			return t.UTC(), true
		}
		if c == nil {
			break
		}
	}
	return time.Time{}, false
}

// nextEdge returns the first instant after t at which the wall clock reaches an edge or jumps.
func (c *Calendar) nextEdge(t time.Time) time.Time {
	_, second := split(c.wall(t))
	i, _ := slices.BinarySearch(c.edges, second+1)
	edge := time.Unix(t.Unix()+c.edges[i]-second, 0)
	if _, jump := t.In(c.zone).ZoneBounds(); jump.After(t) && jump.Before(edge) {
		return jump
	}
	return edge
}

// wall returns what the site's wall clock shows at t, in seconds since it showed 1970-01-01 00:00.
func (c *Calendar) wall(t time.Time) int64 {
	_, offset := t.In(c.zone).Zone()
	return t.Unix() + int64(offset)
}
