package assignment

import (
	"slices"
	"time"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/hub/rollout"
	"github.com/atollhq/atoll/fleet/hub/rollout/schedule"
	"github.com/atollhq/atoll/fleet/hub/sites"
)

// staging is where a site stands between being assigned a rollout's release and activating it. The zero value is a site
// that activates whatever it is assigned, or has done so.
type staging struct {
	stage       rollout.Stage
	untold      bool // the site is assigned the release, and still needs its turn
	queue       bool // see rollout.Site.Queue
	needsWindow bool // its turn comes only in an open window
	notReady    bool // its turn cannot come yet, by its own report
	stuck       bool // it may never get further without help
	wrongClock  bool
}

// stagingOf observes a site. assigned is whether it is assigned the rollout's target.
func (l *Ledger) stagingOf(s *sites.Seat, r *Rollout, assigned bool) staging {
	_, member := r.Wave[s.Site]
	switch gated := r.gatedAt(s); {
	case assigned && len(gated) > 0:
		return r.whileQueued(s, gated)
	case assigned:
		return r.whileTold(s)
	case s.Outdated && len(s.States) > 0 && !r.overrides() && r.takesForward(s):
		// The site may know no windows, and activate whatever it is assigned. So it is not queued.
		return staging{needsWindow: l.ScheduleOf(s) != nil}
	case r.Policy.Undo:
		return staging{notReady: r.steppingBack(s)}
	case r.Spec.Override || len(s.States) == 0:
		return staging{}
	default:
		changes := len(gated) > 0 || (member && !r.IsEmpty()) // any other site gets only the release's name
		return staging{queue: changes && (s.Hold != nil || l.ScheduleOf(s) != nil)}
	}
}

// downloadPaused reports whether some app of a site waits for the site's main link.
func downloadPaused(s *sites.Seat) bool {
	return slices.ContainsFunc(s.States, func(st sites.AppState) bool { return st.Paused })
}

// gatedAt lists the rollout's apps that the hub keeps a site from activating.
func (r *Rollout) gatedAt(s *sites.Seat) (apps []string) {
	for app := range s.Terms.Gates {
		if r.Covers(app) && keptBack(s, app) {
			apps = append(apps, app)
		}
	}
	return apps
}

// KeptBack reports whether the hub keeps a site from activating some app of the rollout.
func (r *Rollout) KeptBack(s *sites.Seat) bool { return len(r.gatedAt(s)) > 0 }

// keptBack reports whether an app is queued or withheld at a site that has not activated it.
func keptBack(s *sites.Seat, app string) bool {
	mark := s.Terms.Gates[app].Activation
	return (mark == wire.ActivateQueued || mark == wire.ActivateWithheld) && !activated(s, app)
}

// whileQueued observes a site that waits for its turn.
//
// An image may never arrive, and must not keep the other apps waiting. So the site is ready once one app is staged.
//
// Staging fails sooner than any site can succeed. If such failures counted at once, a single one would halt a large
// wave. So an app whose staging has failed takes its turn too, and fails in it.
func (r *Rollout) whileQueued(s *sites.Seat, gated []string) staging {
	out := staging{stage: rollout.Staged, untold: true, needsWindow: !r.overrides(), notReady: !r.overrides()}
	for _, app := range gated {
		switch st := stateOf(s, app); {
		case !AcceptedApp(s, app), st.Wait == "", st.Wait == wire.WaitStaging && st.State != wire.StateFailed:
			out.stage, out.stuck = rollout.Staging, true
		case st.Wait == wire.WaitClock:
			out.wrongClock = true
		case st.Wait == wire.WaitStaging:
			out.stage = rollout.Staging
			fallthrough
		case st.Wait == wire.WaitQueued, st.Wait == wire.WaitDependency:
			out.notReady = out.notReady && s.Accepted < s.Generation
		}
	}
	return out
}

// whileTold observes a site that has had its turn. The site may still be waiting, as when its window has closed. It is
// then queued again, and frees its slot.
func (r *Rollout) whileTold(s *sites.Seat) staging {
	if s.Accepted < s.Generation || !slices.ContainsFunc(s.States, func(st sites.AppState) bool { return st.Wait != "" }) {
		return staging{}
	}
	var downloads, paused, waits, depends, wrongClock bool
	for _, st := range s.States {
		if !r.Assesses(st.App) || s.Unfit[st.App] != "" {
			continue
		}
		switch v := AppVerdict(st, true); {
		case v == rollout.Failing:
			return staging{}
		case st.Wait == wire.WaitStaging:
			downloads = true
			paused = paused || (st.Paused && s.Terms.Gates[st.App].Activation != wire.ActivateNow)
		case st.Wait == wire.WaitDependency:
			depends = true
		case st.Wait == wire.WaitQueued, st.Wait == wire.WaitExpired:
			// This lasts only a moment, while the site asks the hub.
			return staging{}
		case st.Wait != "":
			waits, wrongClock = true, wrongClock || st.Wait == wire.WaitClock
		case v == rollout.Changing:
			return staging{}
		}
	}
	// The rollout has no say in when the edit of a site is activated.
	queue := !s.Edited && !r.Policy.Undo && !r.Spec.Override
	switch {
	case downloads:
		// The site does not download over its backup link. With an override it gets another turn, whose terms let it
		// download.
		return staging{stage: rollout.Staging, queue: queue, stuck: true, untold: paused && r.overrides() && !s.Edited}
	case waits:
		// An app that is exempt from a freeze may depend on a frozen one. It would ask for a new turn each time that it
		// is queued, so it is not queued again.
		queue = queue && (!depends || !s.Terms.Schedule.SelectsApps())
		return staging{stage: rollout.Staged, queue: queue, untold: r.overrides() && !s.Edited, wrongClock: wrongClock}
	case depends:
		return staging{stage: rollout.Staged, stuck: true}
	}
	return staging{}
}

// windowTimes holds when schedules next open: from now, and from the start of each wave.
type windowTimes struct {
	now   schedule.Openings
	waves []schedule.Openings
}

func newWindowTimes(r *Rollout, now time.Time) *windowTimes {
	t := &windowTimes{now: schedule.Openings{Now: now}}
	for _, w := range r.Status.Waves {
		t.waves = append(t.waves, schedule.Openings{Now: w.Started})
	}
	return t
}

// missedWindow reports whether a site came back, or ended its hold, only after its first window in a wave had opened,
// and has to wait for another. In a large fleet some site always does. A wave that waited for all of them would never
// end, so such a site counts as postponed.
func (t *windowTimes) missedWindow(s *Site, p *progress, wave int) bool {
	if wave < 0 || wave >= len(t.waves) || t.waves[wave].Now.IsZero() || t.now.OpensWithin(p.schedule, 0) {
		return false
	}
	return s.backAt().After(t.waves[wave].Next(p.schedule))
}

// backAt is when the site last reconnected or stopped waiting.
func (s *Site) backAt() time.Time {
	if s.beganAt.After(s.since) {
		return s.beganAt
	}
	return s.since
}

// addStaging completes the planner's view of a site, and returns when the site's window opens if it waits for that.
func (s *Site) addStaging(in *rollout.Site, r *Rollout, p *progress, times *windowTimes) (opens time.Time) {
	st, openings, now := &p.staging, &times.now, times.now.Now
	if *st == (staging{}) {
		return time.Time{}
	}
	in.Told = in.Told && !st.untold
	in.Stage, in.Queue = st.stage, st.queue
	closed := st.needsWindow && !openings.OpensWithin(p.schedule, 0)
	in.Blocked = closed || st.notReady || (st.needsWindow && !s.reachable)
	switch {
	case st.stuck && !p.givenAt.IsZero() && now.Sub(p.givenAt) > rollout.LongestWait:
		in.Postponed = p.givenAt
	case r.overrides():
	case st.stuck && s.paused:
		in.Postponed = s.assignedAt
	case !openings.OpensWithin(p.schedule, rollout.LongestWait):
		// A freeze may last longer than a wave waits. The postponement then never ages, so that no wave passes untried.
		in.Postponed = now
	case s.hold != nil && s.hold.Since != nil:
		in.Postponed = s.hold.Since.Time
	case st.wrongClock:
		in.Postponed = p.givenAt
	case times.missedWindow(s, p, in.Wave):
		in.Postponed = s.backAt()
	}
	if closed && !in.Told {
		return openings.Next(p.schedule)
	}
	return time.Time{}
}

// Stale returns the sites whose stored terms differ from Ledger.Terms, sorted.
func (all Sites) Stale() (names []string) {
	for name, s := range all {
		if s.stale {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return names
}
