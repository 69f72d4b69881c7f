package assignment

import (
	"slices"
	"strings"
	"time"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/hub/rollout"
	"github.com/atollhq/atoll/fleet/hub/rollout/schedule"
	"github.com/atollhq/atoll/fleet/hub/sites"
)

// Site is what the active rollouts need to know about one site. It is much smaller than a sites.Seat.
type Site struct {
	presence
	standing
	unaccepted bool // the site has not confirmed its latest assignment
	requested  bool // returned by TakeUnassigned
	edited     bool
	stale      bool // its terms have to be written
	assignedAt time.Time
	beganAt    time.Time   // when it last began to activate something
	rollouts   []*progress // parallel to Ledger.Active; neighbours that are equal are shared
}

// standing is whether a site takes part in rollouts.
type standing struct {
	eligible bool
	empty    bool // nothing is assigned
	outdated bool
	partial  bool // see lacksApps
	ahead    bool // connected and Ahead
	restored bool // Ahead, connected or not
}

// presence is whether a site can change now.
type presence struct {
	reachable bool
	paused    bool // a download waits for the main link
	since     time.Time
	schedule  *schedule.Site
	hold      *api.SiteHold
}

// progress is a site's state in one rollout.
type progress struct {
	withheld   bool // the site is outdated, and the rollout has nothing for it
	assigned   bool
	unaccepted bool // the site has not confirmed the rollout's apps as they are assigned
	busy       bool
	starting   bool
	unrelated  bool // the site has none of the rollout's apps
	breached   bool
	verdict    rollout.Verdict
	staging    staging
	schedule   *schedule.Site // of the rollout's apps; set only while the site waits or retries
	retry      retryStage
	suspects   string // the apps that do worst, with commas
	givenAt    time.Time
	deadlineAt time.Time // from when the deadline counts; zero means from the site's last assignment
	renewedAt  time.Time // when the site began another attempt, which has the whole deadline
	measuring  time.Time
	trade      rollout.Trade
}

// Observe summarises a site for the active rollouts.
func (l *Ledger) Observe(s *sites.Seat) *Site {
	connected, empty := s.Phase == api.PhaseConnected, AssignmentOf(s).Empty()
	out := &Site{
		standing: standing{eligible: Eligible(s), empty: empty, outdated: s.Outdated, partial: lacksApps(s), ahead: connected && Ahead(s), restored: Ahead(s)},
		presence: presence{
			reachable: connected, paused: downloadPaused(s), since: s.Since, schedule: l.ScheduleOf(s), hold: s.Hold,
		},
		unaccepted: !Accepted(s), edited: s.Edited, assignedAt: s.ToldAt, beganAt: s.ActivatedAt,
		stale: !empty && !l.Terms(s).Equal(s.Terms), rollouts: make([]*progress, len(l.Active)),
	}
	unsettled := unsettledApps(s)
	var last *progress
	for i, r := range l.Active {
		var p progress
		if part := l.partFor(s, r); part == nil {
			p.withheld = true
		} else if r = part; !r.Queued() {
			p = l.progressOf(s, r, slices.ContainsFunc(unsettled, r.Assesses))
		}
		if p.staging != (staging{}) || p.retry != noRetry {
			p.schedule = l.scheduleIn(r, s, out.schedule)
		}
		if last == nil || *last != p {
			last = new(p)
		}
		out.rollouts[i] = last
	}
	return out
}

// unsettledApps lists the apps that a site does not simply run as assigned, possibly with duplicates. Nearly all
// rollouts have none of these apps, and can skip the site's reports.
func unsettledApps(s *sites.Seat) (apps []string) {
	reported := 0
	for i, a := range s.Apps {
		st, ok := reportedState(s.States, a.App, i)
		if ok {
			reported++
		}
		if st.State != wire.StateHealthy || st.Bundle != a.Bundle || st.Wanted != a.Bundle || st.Wait != "" || st.Metrics != "" {
			apps = append(apps, a.App)
		}
	}
	if reported == len(s.States) {
		return apps
	}
	for _, st := range s.States {
		if !slices.ContainsFunc(s.Apps, func(a sites.ToldApp) bool { return a.App == st.App }) {
			apps = append(apps, st.App)
		}
	}
	return apps
}

func (l *Ledger) progressOf(s *sites.Seat, r *Rollout, unsettled bool) progress {
	p := progress{assigned: r.AssignedIn(AssignmentOf(s)), givenAt: r.GivenAt(s)}
	_, member := r.Wave[s.Site]
	p.staging, p.trade = l.stagingOf(s, r, p.assigned), l.tradeAt(s, r)
	p.unaccepted, p.unrelated = p.assigned && !r.acceptedBy(s), !member && !r.concerns(s)
	if p.assigned && !p.unaccepted {
		p.verdict = rollout.Healthy
	}
	if unsettled && (member || !r.IsEmpty()) {
		p.verdict, p.busy, p.starting = r.Verdict(s), !p.assigned && r.busy(s), r.starting(s)
		p.measuring, p.breached = r.metricsAt(s)
		p.suspects = strings.Join(r.suspectsAt(s), ",")
	}
	p.retry, p.renewedAt = r.retryAt(s)
	// The site has not accepted the retry yet, so its report is about the attempt before.
	if p.retry == retrySent && p.verdict != rollout.Healthy {
		p.verdict = rollout.Changing
	}
	p.trade.Search = searchAt(s, r, &p)
	if !p.assigned || p.verdict == rollout.Healthy {
		return p
	}
	p.renewedAt = later(p.renewedAt, searchEndedAt(s))
	if l.ScheduleOf(s) == nil {
		p.deadlineAt = r.deadlineAt(s, p.givenAt)
	}
	if changed := s.ChangedAt(); p.deadlineAt.IsZero() && !p.givenAt.IsZero() && changed.Before(s.ToldAt) {
		p.deadlineAt = later(p.givenAt, changed)
	}
	return p
}

// deadlineAt returns when a site began to change the rollout's own apps. Each push of another app assigns the site
// anew, and would extend a deadline that counted from the last assignment. It returns the zero time if nothing but the
// last assignment is known.
func (r *Rollout) deadlineAt(s *sites.Seat, given time.Time) time.Time {
	if given.IsZero() || s.Edited || (!Accepted(s) && s.ChangedApps == nil) {
		return time.Time{}
	}
	for _, st := range s.States {
		switch {
		case !r.Assesses(st.App):
		case st.Wait != "" && s.Phase != api.PhaseConnected: // the report is from before the site's turn
		case st.Wait != "":
			return time.Time{}
		case !st.Since.IsZero():
			given = later(given, Earlier(st.Since, s.ToldAt))
		}
	}
	return given
}

// Affects reports whether the active rollout with index i could decide otherwise, now that a site that was observed as
// before is observed as s. Either may be nil.
func (s *Site) Affects(before *Site, r *Rollout, i int) bool {
	if s == nil || before == nil || s.standing != before.standing || *s.rollouts[i] != *before.rollouts[i] {
		return true
	}
	if s.rollouts[i].staging != (staging{}) && !s.beganAt.Equal(before.beganAt) {
		return true
	}
	// In a large fleet some site is always connecting, and most active rollouts are finished. Those need no step when a
	// healthy site comes or goes.
	return s.presence != before.presence && (!r.Status.State.Final() || !s.Healthy(i))
}
