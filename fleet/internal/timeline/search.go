package timeline

import (
	"maps"
	"slices"
	"time"

	"github.com/atollhq/atoll/fleet/api/wire"
)

// TakenBack is a change of an app that the site has taken back because of its verdict, tentatively or for good.
type TakenBack struct {
	To     wire.Digest // the bundle that runs instead; empty for a new app
	Reason string
}

// OutState is what the timeline has recorded of a change that is taken back.
type OutState struct {
	Wanted wire.Digest `json:"wanted,omitempty"`
	Key    string      `json:"key,omitempty"`
	To     wire.Digest `json:"to,omitempty"`
	Final  bool        `json:"final,omitempty"` // SeeApps has recorded the rollback, and will record a retry
}

// SeeSearch takes the changes that are taken back now, by app, and must follow SeeApps. Its events are of the kind App,
// so that the kind Rollback stays the site's final word on a release.
func (s *Snapshot) SeeSearch(out map[string]TakenBack, release string, now time.Time) (events []wire.Event) {
	add := func(app, text string) {
		subject, bundle := app, s.Apps[app].Wanted
		if bundle == "" {
			subject = "the removal of " + app
		}
		text = wire.OneLine(subject + " " + text)
		events = append(events, wire.Event{Time: now, Kind: App, Subject: release, Text: text, App: app, Bundle: bundle})
	}
	same := func(app string) bool { // no push has replaced the change
		was, known := s.Out[app]
		return known && was.Wanted == s.Apps[app].Wanted && (was.Key == "" || was.Key == s.Apps[app].Key)
	}
	next := map[string]OutState{}
	for app, o := range out {
		is := s.Apps[app]
		next[app] = OutState{is.Wanted, is.Key, o.To, is.State == wire.StateRolledBack || (same(app) && s.Out[app].Final)}
	}
	for _, app := range missing(s.Out, next) {
		if same(app) && !s.Out[app].Final {
			add(app, "is put back")
		}
	}
	for _, app := range slices.Sorted(maps.Keys(next)) {
		switch {
		case next[app].Final:
		case !same(app):
			add(app, "is taken back: "+out[app].Reason)
		case next[app].To != s.Out[app].To:
			add(app, "stays taken back, with another earlier release")
		}
	}
	s.Out = next
	return events
}
