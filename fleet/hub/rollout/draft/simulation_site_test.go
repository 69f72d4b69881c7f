package draft_test

import (
	"maps"
	"slices"
	"time"

	"github.com/atollhq/atoll/fleet/agent/activator/activation"
	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/hub/sites"
	"github.com/atollhq/atoll/fleet/internal/window"
)

// shop is a site: its row at the hub, and an agent that decides with package activation.
type shop struct {
	sites.Seat
	values map[string]string // as assigned
	dirty  bool              // the row has changed since the hub observed it
	agent  agent
}

// agent is what the site itself knows.
type agent struct {
	download time.Duration // of any release
	offset   time.Duration // of its clock
	hold     *wire.Hold

	generation   int64
	terms        sites.Terms
	calendar     *window.Calendar
	confirmedAt  time.Time
	apps         []*shopApp
	heard        *decisions // what users had decided at its last contact with the hub
	recordedFrom int        // likewise
}

type shopApp struct {
	sites.AppState
	wanted, active string // content
	left           time.Duration
	ran            []string // all content that it has activated
}

// contact is an exchange with the hub, in which the site fetches its assignment and has it confirmed.
func (w *world) contact(s *shop) {
	a := &s.agent
	a.confirmedAt, a.heard = w.now, w.inForce
	if a.generation == s.Generation {
		return
	}
	if a.terms.Schedule != s.Terms.Schedule {
		var err error
		a.calendar, err = window.New(s.Terms.Schedule)
		w.must(err)
	}
	a.generation, a.terms = s.Generation, s.Terms
	a.apps = slices.DeleteFunc(a.apps, func(app *shopApp) bool { return s.values[app.App] == "" })
	for _, told := range s.Apps {
		i := slices.IndexFunc(a.apps, func(app *shopApp) bool { return app.App == told.App })
		if i < 0 {
			i, a.apps = len(a.apps), append(a.apps, &shopApp{AppState: sites.AppState{App: told.App}})
		}
		if app := a.apps[i]; app.wanted != s.values[told.App] {
			app.wanted, app.Wanted, app.left = s.values[told.App], told.Bundle, a.download
			if app.wanted == app.active { // taken back before the site activated it
				app.State, app.Wait = wire.StateProgressing, ""
			}
		}
	}
}

// run lets a site work for a time that has just passed, and report.
func (w *world) run(s *shop, elapsed time.Duration) {
	connected := s.Phase == api.PhaseConnected
	if connected {
		w.contact(s)
	}
	first := !slices.ContainsFunc(s.agent.apps, func(app *shopApp) bool { return app.active != "" })
	for _, app := range s.agent.apps {
		switch {
		case app.wanted != app.active:
			if connected {
				app.left -= elapsed
			}
			w.tryToActivate(s, app, first)
		case app.State != wire.StateProgressing || elapsed == 0:
		case broken(app.Wanted):
			app.State = wire.StateRolledBack
		default:
			app.Bundle, app.State = app.Wanted, wire.StateHealthy
		}
	}
	if connected {
		w.report(s)
	}
}

func (w *world) tryToActivate(s *shop, app *shopApp, first bool) {
	a := &s.agent
	site := activation.Site{
		Calendar: a.calendar, Hold: a.hold, Now: w.now.Add(a.offset), Skew: -a.offset, Contact: activation.CutOff,
		ConfirmedAt: a.confirmedAt, Approval: a.terms.Schedule.Approval(),
	}
	if s.Phase == api.PhaseConnected {
		site.Contact = activation.Connected
	}
	change := activation.Change{Mark: a.terms.Gates[app.App].Activation, Staged: first || app.left <= 0, First: first}
	wait := activation.Decide(site, change).Reason
	if app.State, app.Wait = wire.StatePending, wait; wait == "" {
		w.checkActivation(s, app)
		app.State, app.active, app.ran = wire.StateProgressing, app.wanted, append(app.ran, app.wanted)
	}
}

// report stores a site's states as sites.Store.Report does.
func (w *world) report(s *shop) {
	a := &s.agent
	same := slices.EqualFunc(a.apps, s.States, func(app *shopApp, st sites.AppState) bool { return app.AppState == st })
	if same && s.Accepted == a.generation && (s.Hold == nil) == (a.hold == nil) && (s.Current == s.Release || !a.settled()) {
		return
	}
	waiting := 0
	for _, st := range s.States {
		if st.Wait != "" {
			waiting++
		}
	}
	s.States, s.Accepted, s.dirty = nil, a.generation, true
	for _, app := range a.apps {
		if s.States = append(s.States, app.AppState); app.Wait != "" {
			waiting--
		}
	}
	if waiting > 0 || (s.Hold != nil && a.hold == nil) {
		s.ActivatedAt = w.now
	}
	if a.settled() {
		s.Current = s.Release
	}
	if a.hold == nil {
		s.Hold = nil
	} else if s.Hold == nil {
		s.Hold = &api.SiteHold{Since: metaTime(w.now)}
	}
}

func (a *agent) hasRun(content string) bool {
	return slices.ContainsFunc(a.apps, func(app *shopApp) bool { return slices.Contains(app.ran, content) })
}

func (a *agent) settled() bool {
	return !slices.ContainsFunc(a.apps, func(app *shopApp) bool { return app.State != wire.StateHealthy })
}

// setTerms stores terms as sites.Store.SetTerms does, and reports whether they are new.
func (w *world) setTerms(s *shop, terms sites.Terms) bool {
	if terms.Equal(s.Terms) {
		return false
	}
	w.logf("  %s: gates %v", s.Site, terms.Gates)
	s.Terms, s.ToldAt, s.dirty = sites.Terms{Schedule: terms.Schedule, Gates: maps.Clone(terms.Gates), Jumps: terms.Jumps}, w.now, true
	s.Generation++
	for _, gate := range terms.Gates {
		w.seen[string(gate.Activation)]++
	}
	return true
}

// pass delivers the new assignments, and lets time go by.
func (w *world) pass(d time.Duration) {
	for _, s := range w.shops {
		if s.Phase == api.PhaseConnected && s.Accepted != s.Generation {
			w.run(s, 0)
		}
	}
	w.now = w.now.Add(d)
	for _, s := range w.shops {
		w.run(s, d)
	}
}
