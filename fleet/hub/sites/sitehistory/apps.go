package sitehistory

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/hub/sites"
	"github.com/atollhq/atoll/fleet/internal/timeline"
	"github.com/atollhq/atoll/internal/prose"
)

// Attribute gives each app's event in a site's report the release that changed the app, and the responsible user. That
// cannot wait until the timeline is read, because assignments change and rollouts expire.
func (s *Service) Attribute(ctx context.Context, site string, h *wire.History) error {
	if !slices.ContainsFunc(h.Events, aboutApps) {
		return nil
	}
	seat := &sites.Seat{}
	err := s.cfg.Sites.EachSeat(ctx, map[string]bool{site: true}, func(found *sites.Seat) { seat = found })
	if err != nil {
		return fmt.Errorf("read the assignment of site %s: %w", site, err)
	}
	var events []wire.Event
	changes, rollouts := map[change][]string{}, s.cfg.Rollouts()
	for _, e := range perApp(h.Events, seat) {
		if e.App == "" || !aboutApps(e) {
			events = append(events, e)
			continue
		}
		c, err := s.causeOf(ctx, seat, rollouts, e)
		if err != nil { // rollouts wait for the rest of the report
			s.cfg.Log.Warn("an event is stored without its release", "site", site, "app", e.App, "err", err)
		}
		if e.Kind == timeline.Release {
			key := change{cause: c, at: e.Time.UTC(), removed: e.Bundle == ""}
			changes[key] = append(changes[key], e.App)
			continue
		}
		e.Subject, e.By = c.release, c.by
		events = append(events, e)
	}
	for c, apps := range changes {
		events = append(events, c.event(apps))
	}
	slices.SortStableFunc(events, func(a, b wire.Event) int { return a.Time.Compare(b.Time) })
	h.Events = events
	return nil
}

func aboutApps(e wire.Event) bool {
	return e.Kind == timeline.Release || e.Kind == timeline.Rollback || e.Kind == timeline.App
}

// undoTo marks the event of an undo, which is not the pusher's doing even if the undo has no user.
const undoTo = ": undo to "

// change is what the apps on one line of a timeline have in common.
type change struct {
	cause
	at      time.Time
	removed bool
}

func (c change) event(apps []string) wire.Event {
	verb := timeline.Updated
	if c.removed {
		verb = timeline.Removed
	}
	e := wire.Event{Time: c.at, Kind: timeline.Release, Subject: c.release, By: c.by, Text: verb + " " + prose.Some(apps, 5)}
	switch {
	case c.undone != "":
		e.Subject, e.Text = c.undone, c.undone+undoTo+c.release+": "+e.Text
	case c.release != "":
		e.Text = c.release + ": " + e.Text
	}
	return e
}

// perApp brings the events of a 0.4 site, which names apps only in the text, into today's form. Their bundles are taken
// to be the assigned ones. Where that is doubtful, or the list of apps is cut short, an event names no release.
func perApp(events []wire.Event, seat *sites.Seat) (out []wire.Event) {
	for _, e := range events {
		if e.App != "" || !aboutApps(e) {
			out = append(out, e)
			continue
		}
		e.Text, e.Subject = strings.TrimPrefix(e.Text, e.Subject+": "), ""
		first, rest, _ := strings.Cut(e.Text, " ")
		apps := []string{strings.TrimSuffix(first, ":")}
		if e.Kind == timeline.Release {
			apps = strings.Split(rest, ", ")
		}
		removed := e.Kind == timeline.Release && first == timeline.Removed
		doubtful := func(app string) bool { return !wire.ValidName(app) || removed != (assignedBundle(seat, app) == "") }
		// Generations are Unix times. The minute allows for the site's clock.
		reassigned := cmp.Or(seat.AppsGeneration, seat.Generation) > e.Time.Add(time.Minute).Unix()
		if reassigned || len(apps) > 5 || slices.ContainsFunc(apps, doubtful) {
			out = append(out, e)
			continue
		}
		for _, app := range apps {
			e.App, e.Bundle = app, assignedBundle(seat, app)
			out = append(out, e)
		}
	}
	return out
}
