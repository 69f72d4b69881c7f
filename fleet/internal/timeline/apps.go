package timeline

import (
	"cmp"
	"time"

	"github.com/atollhq/atoll/fleet/api/wire"
)

// The verbs in the text of a release event, "RELEASE: VERB APPS".
const (
	Updated = "updated"
	Removed = "removed"
)

// AppState is what a site has last activated of an app, and how that has ended.
type AppState struct {
	State  wire.State  `json:"state"` // progressing until the app has settled
	Wanted wire.Digest `json:"wanted,omitempty"`
	Key    string      `json:"key,omitempty"` // wire.App.Key, which also covers variables; empty if not known
}

// SeeApps takes all apps of the site, the desired state that the site has activated, and the assigned one. An activation
// causes an event at once, so that the event precedes an outage. After that only settled states do.
func (s *Snapshot) SeeApps(apps []wire.AppStatus, active, assigned *wire.Desired, now time.Time) (events []wire.Event) {
	add := func(kind string, a wire.AppStatus, text string) {
		e := wire.Event{Time: now, Kind: kind, Subject: active.Release, Text: wire.OneLine(text), App: a.Name, Bundle: a.Wanted}
		if kind == Release { // before its consequences in the same observation
			e.Time, e.Text = now.Add(-time.Millisecond), active.Release+": "+text+" "+a.Name
		}
		events = append(events, e)
	}
	next := make(map[string]AppState, len(apps))
	for _, a := range apps {
		is, key := s.Apps[a.Name], keyIn(active, a)
		if key != is.Key && key != keyIn(assigned, a) { // the site's own rollback is no activation
			key = is.Key
		}
		switch {
		case a.State == wire.StatePending, a.State == wire.StateWaiting:
		case a.Wanted == "" && is.Wanted != "":
			is = AppState{State: wire.StateProgressing}
			add(Release, a, Removed)
		case a.Wanted != is.Wanted, key != is.Key && key != "" && is.Key != "":
			is = AppState{State: wire.StateProgressing, Wanted: a.Wanted, Key: key}
			add(Release, a, Updated)
		case is.State == wire.StateRolledBack && triedAgain(a):
			is.State = wire.StateProgressing
			add(App, a, a.Name+" is tried again")
		default:
			is.Key = cmp.Or(is.Key, key)
		}
		was := is.State
		is.State = cmp.Or(settled(a), was)
		switch {
		case is.State == was:
		case is.State == wire.StateRolledBack:
			add(Rollback, a, a.Name+": "+cmp.Or(a.Text, "rolled back"))
		case is.State == wire.StateFailed:
			add(App, a, a.Name+" is failing: "+a.Text)
		case was == wire.StateFailed:
			add(App, a, a.Name+" is healthy again")
		}
		if is.State != "" {
			next[a.Name] = is
		}
	}
	for _, name := range missing(s.Apps, next) {
		if was := s.Apps[name]; was.Wanted != "" || was.State == wire.StateRolledBack {
			add(Release, wire.AppStatus{Name: name}, Removed)
		}
	}
	s.Apps = next
	return events
}

// keyIn returns an app's key in d, which may be nil, or "" unless d has the bundle that the status is about.
func keyIn(d *wire.Desired, a wire.AppStatus) string {
	if d == nil {
		return ""
	}
	for _, app := range d.Apps {
		if app.Name == a.Name && app.Bundle == a.Wanted && app.Unfit == "" {
			return app.Key()
		}
	}
	return ""
}

// triedAgain reports whether an app that was rolled back runs the rejected release once more. If that release changed
// only variables, the facts alone tell the two apart.
func triedAgain(a wire.AppStatus) bool {
	back := a.State == wire.StateRolledBack || a.Facts.Rollback.Happens()
	return a.Bundle == a.Wanted && !back
}

// settled returns healthy, failed or rolledBack, or "" for an app that is changing.
func settled(a wire.AppStatus) wire.State {
	switch a.State {
	case wire.StateHealthy, wire.StateHeld:
		if a.Bundle == a.Wanted {
			return wire.StateHealthy
		}
	case wire.StateDegraded, wire.StateFailed:
		return wire.StateFailed
	case wire.StateRolledBack:
		return a.State
	}
	return ""
}
