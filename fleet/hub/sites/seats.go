package sites

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/wire"
)

// Seat is a site as rollouts see it: what it was told, and what it said of that.
type Seat struct {
	Site     string
	Labels   map[string]string
	Phase    api.Phase
	Since    time.Time // of the phase
	Pin      string
	Suspend  bool
	TimeZone string
	Outdated bool // see api.SiteStatus.Outdated

	Release    string            // that it was told; empty when nothing
	Apart      map[string]string // apps that are at another release
	Given      Times             // when rollouts have brought it something new
	ToldAt     time.Time
	Generation int64 // of what it was told
	Accepted   int64 // that it says it has
	Apps       []ToldApp
	Own        string            // values of its variables, as text that is equal for equal values
	Unfit      map[string]string // apps that it was told it cannot run, with the reason
	States     []AppState

	Terms Terms
	// AppsGeneration is the generation at which the apps or variables last changed; 0 if that is Generation.
	AppsGeneration int64
	Edited         bool // that change did not come from a rollout
	// ChangedApps are the apps that differ from what the site had accepted before that change; nil if any may. Shared.
	ChangedApps []string

	// From the site's status:
	Current     string
	ActivatedAt time.Time
	Hold        *api.SiteHold  // shared: nobody changes it
	Trade       *api.SiteTrade // shared; nil for a site that sends no verdict
	Nodes       []api.SiteNode // shared
}

// ToldApp is an app that a site was told to run. Seats share the list.
type ToldApp struct {
	App    string
	Bundle wire.Digest
}

// AppState is what a site said of an app.
type AppState struct {
	App            string
	Bundle, Wanted wire.Digest
	State          wire.State
	Wait           wire.WaitReason
	Paused         bool // see wire.Wait
	Metrics        wire.MetricsVerdict
	Measuring      time.Time // with wire.MetricsPending: since when the app has been healthy
	Since          time.Time // of State; set only for a site that sends a verdict
	// StoppedTrade marks the apps that had changed when the site stopped trading, and TradeRollback those of them that
	// the site takes back.
	StoppedTrade, TradeRollback bool
}

// ReleaseOf is the release that an app of the site was told to be at.
func (s *Seat) ReleaseOf(app string) string {
	if r, ok := s.Apart[app]; ok {
		return r
	}
	return s.Release
}

// apartText writes what is apart; the empty text is nothing.
func apartText(apart map[string]string) (string, error) {
	if len(apart) == 0 {
		return "", nil
	}
	data, err := json.Marshal(apart)
	return string(data), err
}

// EachSeat calls do with the sites that only names, or all (nil), in the order of their names. One that is not there is passed over.
func (s *Store) EachSeat(ctx context.Context, only map[string]bool, do func(*Seat)) error {
	return s.VisitSeats(ctx, only, func(shared *Seat) {
		seat := *shared
		seat.Labels, seat.States = maps.Clone(seat.Labels), append([]AppState(nil), seat.States...)
		seat.Given, seat.Apart = maps.Clone(seat.Given), maps.Clone(seat.Apart)
		do(&seat)
	})
}

// VisitSeats is EachSeat without its kilobytes of garbage per site. The Seat and its States are valid only during the
// call of do, and the maps of Labels, Apart and Given are shared.
func (s *Store) VisitSeats(ctx context.Context, only map[string]bool, do func(*Seat)) error {
	var seat Seat
	var states []AppState
	told := map[string][]ToldApp{"": nil} // by vector
	var givenText string                  // of given; a rollout assigns neighbours in the same second
	var given Times
	apart := map[string]map[string]string{"": nil} // by text; most sites wait for the same rollouts
	return s.eachRecord(ctx, only, true, func(r *record) error {
		vector := r.details.desired.vector
		if _, known := told[vector]; !known {
			shared, err := s.db.vector(ctx, s.db, vector)
			if err != nil {
				return err
			}
			apps := make([]ToldApp, 0, len(shared))
			for _, a := range shared {
				apps = append(apps, ToldApp{a.Name, a.Bundle})
			}
			told[vector] = apps
		}
		states = slices.Grow(states[:0], len(r.details.apps))
		err := fillSeat(&seat, r, told[vector], states)
		if text := r.details.desired.given; err == nil && text != givenText {
			givenText, given = text, nil
			err = decodeOptional(text, &given)
		}
		if text := r.details.desired.apart; err == nil && text != "" && apart[text] == nil {
			err = decodeOptional(text, &seat.Apart)
			apart[text] = seat.Apart
		}
		if err != nil {
			return fmt.Errorf("what site %s is to run: its row is damaged: %w", r.site.Name, err)
		}
		seat.Given, seat.Apart = given, apart[r.details.desired.apart]
		do(&seat)
		return nil
	})
}

// fillSeat overwrites a seat, and leaves Given and Apart empty. states is an empty buffer.
func fillSeat(seat *Seat, r *record, apps []ToldApp, states []AppState) error {
	site, row := r.site, &r.details.desired
	terms, err := row.storedTerms()
	if err != nil {
		return err
	}
	*seat = Seat{
		Site: site.Name, Labels: site.Labels, Phase: site.Status.Phase, Pin: site.Spec.Pin,
		// A site whose apps run elsewhere takes no part in rollouts, but a blank one still gets its first assignment.
		Suspend: site.Spec.Suspend || site.Status.Recovery.AppsStopped() && row.release != "",
		// A restore needs all apps, even on blank nodes from old install media.
		Outdated: site.Status.Outdated() && !site.Status.Recovery.AppsStopped(),
		TimeZone: site.Spec.TimeZone, Accepted: site.Status.Generation,
		Release: row.release, Generation: row.generation, Apps: apps, Own: row.own,
		Terms: terms.Terms, AppsGeneration: terms.AppsGeneration, Edited: terms.Edited, Current: site.Status.Current, Hold: site.Status.Hold,
		ChangedApps: terms.ChangedApps, States: states, Trade: site.Status.Trade, Nodes: site.Status.Nodes,
	}
	if since := site.Status.Since; since != nil {
		seat.Since = since.UTC()
	}
	if at := site.Status.ActivatedAt; at != nil {
		seat.ActivatedAt = at.UTC()
	}
	if row.exists() {
		seat.ToldAt = time.Unix(row.issued, 0).UTC()
	}
	for _, reported := range r.details.apps {
		a := reported.shared.Value()
		if a.Kept() { // for rollouts the app is gone
			continue
		}
		state := AppState{App: a.Name, Bundle: a.Bundle, Wanted: a.Wanted, State: a.State, Wait: a.Wait.Reason, Paused: a.Wait.Paused}
		state.StoppedTrade, state.Metrics = a.Facts.StoppedTrade, a.Facts.Metrics
		state.TradeRollback = state.StoppedTrade && a.Facts.Rollback.Happens()
		if state.Metrics == wire.MetricsPending {
			state.Measuring = time.Unix(reported.since, 0).UTC()
		}
		if seat.Trade != nil {
			state.Since = time.Unix(reported.since, 0).UTC()
		}
		seat.States = append(seat.States, state)
	}
	if strings.HasPrefix(row.own, `{"":`) { // few have any
		all, err := decodeVariables(row.own)
		if err != nil {
			return err
		}
		seat.Unfit = map[string]string{}
		for app, why := range all[unfit] {
			seat.Unfit[app] = fmt.Sprint(why)
		}
	}
	return nil
}

// decodeOptional decodes a JSON column in which the empty text stands for nothing.
func decodeOptional(text string, into any) error {
	if text == "" {
		return nil
	}
	return json.Unmarshal([]byte(text), into)
}

// firstTimedGeneration separates generations that are Unix times from those that older hubs merely counted.
const firstTimedGeneration = 1_000_000_000

// ChangedAt is ToldAt without the assignments that only changed the name of the release.
func (s *Seat) ChangedAt() time.Time {
	if s.Generation < firstTimedGeneration || s.Generation >= s.ToldAt.Unix() {
		return s.ToldAt
	}
	return time.Unix(s.Generation, 0).UTC()
}
