// Package rollout decides which site gets a release next, and when a rollout has to stop.
//
// Plan is a pure function of the policy, of what was noted at the last look, of what is known of the sites, and of the time. It says which sites
// are to be told, what is to be noted, and why; it tells nobody and notes nothing. Whoever carries that out may be killed at any step: what sites
// were told is known from the sites, and what was noted (which wave, until when it bakes) only moves on.
//
// What must hold, and is tested with thousands of small fleets: never more sites change at a time than the wave allows; no site is newly told a
// release that is halted, held, undone or superseded; a rollout is not done, and so judged no more, while sites of its waves are to change; sites that
// cannot be reached neither block nor count as failures; a site that comes later gets the release once it is approved.
//
// Two kinds of silence hold a wave up. Where all shops are closed when its turn comes, it waits until one opens, for a week at most: others are not to get
// what it was to try. When all went away after they got the release, a person is asked: it may be what cuts them off.
//
// Sites that still change to an older release take places too, but for the newer one they need no other: a fix reaches them at once.
// Shops that were off while the others changed are judged by themselves when they come, for a week after they were told.
//
// A site that is cut off in the middle of its change keeps its place until the deadline is over, by when it has judged by itself. A site that
// was just lost is waited for a little (Grace), and while many come back at once nobody is given up: else a hub that was restarted, or whose own
// line was cut, would let waves pass without an answer.
package rollout

import (
	"reflect"
	"slices"
	"time"

	"github.com/atollhq/atoll/fleet/api/wire"
)

// Verdict is how a site does with what it was told.
type Verdict uint8

// The verdicts.
const (
	Changing   Verdict = iota // not settled
	Healthy                   // it runs the release and is well
	RolledBack                // it tried and went back by itself
	Failed                    // it runs the release and is not well
	Failing                   // it cannot be brought to run the release; it goes on trying until the deadline
)

// Later is the wave of sites that were not there, or had nothing to change, when the rollout began.
const Later = -1

// Site is what counts about a site.
type Site struct {
	Wave      int
	Reachable bool
	Since     time.Time // when it came, or went
	Held      bool      // pinned or suspended: it is left alone
	Outdated  bool      // Held until its upgrade, after which it gets what is done without waves
	Told      bool      // to run the release; when the rollout is undone, the one to go back to
	ToldAt    time.Time // whatever it was told last
	Given     time.Time // when the rollout brought it something new; zero: it did not
	Busy      bool      // it was not told, and still changes to what it was told before
	Verdict   Verdict   // of a site that was told
	Judging   bool      // it says that it is not sure yet of what it was told
	Edited    bool      // its latest assignment comes from an edit of the site
	// Unaffected means that the rollout is not known to change anything at the site, which only gets the release's name.
	Unaffected bool

	// Stage is set while the site has not activated the release. A site that is queued is not Told.
	Stage Stage
	// Queue means that the site can be queued: assigned the release to stage it, and told only later.
	Queue bool
	// Blocked means that the site must not be told now: its window is closed, or it has not staged the release.
	Blocked bool
	// Postponed is since when the site is not expected to activate soon. Like an offline site, it then blocks nothing.
	Postponed time.Time

	// Measuring is since when a healthy site has run the release without enough events for its metric rules.
	Measuring time.Time
	// Breached means that a healthy site breaches a metric rule, or cannot evaluate one.
	Breached bool

	// Trade is what the verdict of a site with healthy apps says about the release.
	Trade Trade
}

// Wave is a step.
type Wave struct {
	Name     string
	AtOnce   int // sites that change at a time; 0 is no bound
	Bake     time.Duration
	Approval bool
}

// Halt is when to stop. Zero values never do.
type Halt struct {
	FailedPercent, Failures, MinSites int
}

// Policy is what people decided.
type Policy struct {
	Waves    []Wave // at least one
	Halt     Halt
	Deadline time.Duration // of a site
	Grace    time.Duration // for which a site that went away is waited for
	// Immediate gives the release to all sites at once, those that cannot be reached too: there is nothing to wait for.
	Immediate bool
	// Waveless means that nobody has planned waves, so the rollout does not wait for offline sites to return.
	Waveless bool
	// Canaries is how many members must be healthy with the release before the others get it.
	Canaries int

	Hold       bool
	Promote    int
	Undo       bool
	Superseded bool
}

// Same tells whether people still want what they wanted when something was decided. To tell sites takes time: who holds a rollout meanwhile, or
// pushes a newer release, is not to see another site get it.
func (p Policy) Same(now Policy) bool { return reflect.DeepEqual(p, now) }

// Stopped tells whether further sites are kept from what the rollout brings. A later release that brings the same begins held.
func (p Policy) Stopped() bool { return p.Hold || p.Undo }

// Counts are sites by how far they are.
type Counts struct {
	Sites, Waiting, Changing, Healthy, RolledBack, Failed, Unreachable int
	Staging, Staged, Postponed                                         int
}

func (c Counts) failures() int { return c.RolledBack + c.Failed }
func (c Counts) answered() int { return c.Healthy + c.failures() }

// WaveState is what is noted of a wave. Forgiven failures were there when a person resumed.
type WaveState struct {
	Counts
	Started, BakeUntil, Ended time.Time
	Forgiven                  int
}

// State is one word for a rollout.
type State string

// The states.
const (
	Waiting          State = "Waiting"
	Running          State = "Running"
	Baking           State = "Baking"
	AwaitingApproval State = "AwaitingApproval"
	Held             State = "Held"
	Halted           State = "Halted"
	Done             State = "Done"
	Superseded       State = "Superseded"
	Undone           State = "Undone"
)

// Final tells whether a rollout never goes on by itself.
func (s State) Final() bool { return s == Done || s == Superseded || s == Undone }

// Status is what is noted between two looks.
type Status struct {
	State   State
	Message string
	Since   time.Time
	Wave    int
	Waves   []WaveState
	Later   Counts
	Totals  Counts
	// Unaffected counts the unaffected sites that have not failed. They are left out of Later and Totals.
	Unaffected Counts
	HaltAt     int // failures that would halt it now; 0: none
	Failures   int
	Forgiven   int
	// PeakHealthy is the most sites that were healthy at one time. The caller keeps it up to date.
	PeakHealthy int
}

// Actions are what is to be done now. They are done in this order: Hold is noted before the status, the status before sites are told.
type Actions struct {
	Hold   bool // the rollout has halted: hold it, until a person takes that away
	Status Status
	Tell   []int     // indexes of sites to tell
	Queue  []int     // indexes of sites to queue
	Failed []int     // indexes of the sites that Status.Failures counts
	Next   time.Time // when to look again if nothing happens; zero: never
}

// Plan decides. sites are those that the rollout is for, in the order in which they are to be told. It takes time linear in their number.
func Plan(p Policy, before Status, sites []Site, now time.Time) Actions {
	l := &look{p: p, now: now, sites: sites, st: before, before: before.State}
	l.st.Waves = make([]WaveState, len(p.Waves))
	copy(l.st.Waves, before.Waves)
	l.st.Wave = min(max(before.Wave, 0), len(p.Waves)-1)
	l.count()
	l.decide()
	l.tell()
	if l.st.State != before.State || l.st.Since.IsZero() {
		l.st.Since = now
	}
	l.hideUnaffected()
	l.st.Message = l.message()
	return Actions{Hold: l.st.State == Halted && !p.Hold, Status: l.st, Tell: l.out, Queue: l.queued, Failed: l.failed, Next: l.next}
}

// look is one call of Plan.
type look struct {
	p     Policy
	now   time.Time
	sites []Site
	st    Status
	// before is the state at the last look.
	before State

	busy     []int   // places taken, by wave
	lost     []int   // sites that went away a moment ago, by wave
	closed   []int   // sites that went away less than longestOff ago and were not told, by wave
	given    []heard // of sites that the rollout brought something, by wave
	had      []heard // of those that had it all before, by wave
	busyAll  int
	older    int    // of those, sites that change to an older release
	late     Counts // sites that were told after the rollout was done
	returned int    // sites that came in the last moments
	members  int
	blocked  int // pending members that cannot activate now

	unproven       []unproven // by wave
	notTrading     []int      // sites that cannot trade for a reason other than the release, by wave
	lastWave       int        // that has sites
	stoppedTrading int        // sites that have failed by their verdict alone
	searches       searches
	canaries       canaries

	out, queued, failed []int
	next                time.Time
}

// heard is how many sites that have the release can be reached, and how many have not been heard of since they got it.
type heard struct{ here, gone int }

func (h *heard) add(s *Site, got time.Time) {
	switch {
	case s.Reachable:
		h.here++
	case !s.Since.Before(got):
		h.gone++
	}
}

// settleAfter is for how long a site that has come back counts as one of a storm.
const settleAfter = 30 * time.Second

// longestOff is for how long a shop may be closed, over holidays too, and still is one that opens again: it is waited for, and judged when it has opened.
const longestOff = 7 * 24 * time.Hour

// begun is the latest time at which a site has begun to change: one that was off when it was told does so when it comes. One whose line comes and goes all
// the time is not waited for any longer.
func (s *Site) begun() time.Time {
	if !s.Since.After(s.ToldAt) {
		return s.ToldAt
	}
	if latest := s.ToldAt.Add(longestOff); s.Since.After(latest) {
		return latest
	}
	return s.Since
}

// patience is after how long a site that can be reached has failed. One that does not say so itself may still be fetching: by then it
// should have judged twice.
func (p Policy) patience(s *Site) time.Duration {
	switch {
	case s.Verdict == Failing:
		return p.Deadline
	case s.Judging: // its images may have a slow line
		return 2*p.Deadline + wire.PullMost
	}
	return 2 * p.Deadline
}

// count goes through all sites once.
func (l *look) count() {
	n := len(l.p.Waves)
	l.busy, l.lost, l.closed, l.given, l.had = make([]int, n), make([]int, n), make([]int, n), make([]heard, n), make([]heard, n)
	l.unproven, l.notTrading = make([]unproven, n), make([]int, n)
	for i := range l.st.Waves {
		l.st.Waves[i].Counts = Counts{}
	}
	l.st.Later, l.st.Totals, l.st.Unaffected, l.st.HaltAt = Counts{}, Counts{}, Counts{}, 0
	for i := range l.sites {
		l.lastWave = max(l.lastWave, min(l.sites[i].Wave, n-1))
	}
	for i := range l.sites {
		s := &l.sites[i]
		if s.Held {
			continue
		}
		wave := s.Wave
		c := &l.st.Later
		if wave >= n {
			wave = n - 1
		}
		if wave >= 0 {
			c = &l.st.Waves[wave].Counts
			l.members++
			switch {
			case !s.Told, s.Stage != NotStaged:
			case s.Given.IsZero():
				l.had[wave].add(s, s.ToldAt)
			default:
				l.given[wave].add(s, s.Given)
			}
		}
		c.Sites++
		if s.Reachable && l.now.Sub(s.Since) < settleAfter {
			l.returned++
		}
		var one Counts
		l.countOne(s, &one, wave)
		c.add(one)
		if l.p.Canaries > 0 && wave != Later {
			l.countCanary(s, one)
		}
		if one.failures() > 0 {
			l.failed = append(l.failed, i)
		}
		if l.isLate(s) {
			l.late.add(one)
		}
		if s.Unaffected && wave == Later && one.failures() == 0 {
			one.Sites = 1
			l.st.Unaffected.add(one)
		}
	}
	for _, w := range l.st.Waves {
		l.st.Totals.add(w.Counts)
	}
	l.st.Totals.add(l.st.Later)
	l.st.Failures = l.st.Totals.failures()
}

func (l *look) countOne(s *Site, c *Counts, wave int) {
	switch {
	case l.countPending(s, c, wave), l.countSearch(s, c, wave), l.countTrade(s, c, wave), l.countMetrics(s, c, wave):
	case s.Told && s.Verdict == Healthy:
		c.Healthy++
	case s.tried() && s.Verdict == RolledBack:
		c.RolledBack++
	case s.tried() && s.Verdict == Failed, s.Told && s.Reachable && !l.now.Before(l.until(s)):
		c.Failed++
	case s.Told:
		if s.Reachable {
			c.Changing++
		} else {
			c.Unreachable++
		}
		if l.now.Before(l.until(s)) {
			l.busyAll++
			if wave >= 0 {
				l.busy[wave]++
			}
			l.wake(l.until(s))
		}
	case s.Reachable:
		c.Waiting++
		l.countOlder(s)
	default:
		c.Unreachable++
		l.countOlder(s)
		if wave >= 0 {
			l.countAway(s, l.lost, wave, l.p.Grace)
			l.countAway(s, l.closed, wave, longestOff)
		}
	}
}

// countAway counts a site that went away less than some time ago.
func (l *look) countAway(s *Site, in []int, wave int, most time.Duration) {
	if l.now.Sub(s.Since) < most {
		in[wave]++
		l.wake(s.Since.Add(most))
	}
}

// until is when a site that changes must have judged: one that can be reached has failed then, one that was cut off loses its place.
func (l *look) until(s *Site) time.Time {
	if s.Reachable {
		return s.begun().Add(l.p.patience(s))
	}
	return s.begun().Add(l.p.Deadline)
}

// keepsPlace tells whether a site has a place because it still changes to an older release.
func (l *look) keepsPlace(s *Site) bool { return s.Busy && !s.Told && l.now.Before(l.until(s)) }

func (l *look) countOlder(s *Site) {
	if l.keepsPlace(s) {
		l.busyAll++
		l.older++
		l.wake(l.until(s))
	}
}

// isLate tells whether the rollout came to a site after it was done: that was off, or is new. What somebody else has told it since is not the rollout's, and
// what goes wrong in a shop weeks later is no fault of the release.
func (l *look) isLate(s *Site) bool {
	// When it was told is known to the second, and those that are off are told at once.
	return l.st.State == Done && s.Told && !s.Given.Before(l.st.Since.Truncate(time.Second)) && l.now.Sub(s.Given) < longestOff
}

func (c *Counts) add(o Counts) {
	c.Sites += o.Sites
	c.Waiting += o.Waiting
	c.Changing += o.Changing
	c.Healthy += o.Healthy
	c.RolledBack += o.RolledBack
	c.Failed += o.Failed
	c.Unreachable += o.Unreachable
	c.Staging += o.Staging
	c.Staged += o.Staged
	c.Postponed += o.Postponed
}

// wake asks for another look at a time that is still to come.
func (l *look) wake(at time.Time) {
	if at.After(l.now) && (l.next.IsZero() || at.Before(l.next)) {
		l.next = at
	}
}

// decide finds the state and moves on through the waves.
func (l *look) decide() {
	st, before := &l.st, l.before
	switch {
	case l.p.Superseded:
		if before != Done && before != Undone {
			st.State = Superseded
		}
		return
	case l.p.Undo:
		st.State = Undone
		return
	case before == Done && !l.p.Hold && (l.lateFailed() || l.failedAfterAll()):
		st.State = Halted
		return
	case before == Done, l.p.Immediate && !l.p.Hold:
		st.State = Done
		return
	case before == Undone: // somebody took undo away: it begins where it was
		st.State = Running
	case before == Halted && !l.p.Hold:
		st.State, st.Forgiven = Running, st.Failures
		for i := range st.Waves {
			st.Waves[i].Forgiven = st.Waves[i].failures()
		}
	}
	halted := l.judge()
	switch {
	case before == Halted && l.p.Hold, halted:
		st.State = Halted
	case l.p.Hold:
		st.State = Held
	default:
		if l.advance(); st.State == Done && l.failedOverall() {
			st.State, st.Waves[st.Wave].Ended = Halted, time.Time{}
		}
	}
}

// advance lets waves pass that are through.
func (l *look) advance() {
	st := &l.st
	for {
		w, p := &st.Waves[st.Wave], l.p.Waves[st.Wave]
		if w.Started.IsZero() {
			w.Started = l.now
		}
		if st.State = l.waveState(w, p); st.State != Done {
			return
		}
		w.Ended = l.now
		if st.Wave == len(l.p.Waves)-1 {
			return
		}
		st.Wave++
		l.judge()
	}
}

// waveState is what the current wave waits for; Done when for nothing.
func (l *look) waveState(w *WaveState, p Wave) State {
	promoted := l.p.Promote > l.st.Wave
	waiting, busy, answered := w.pending(), l.busy[l.st.Wave], w.answered()
	if l.st.Wave == len(l.p.Waves)-1 {
		// Nobody judges a rollout that is done: it is not while members of any wave are to be told or change, promoted or not.
		waiting, busy = l.open()
		if promoted {
			waiting -= l.blocked
		}
		answered = l.st.Totals.answered() // no shops come after it, so those before it are enough
	} else if promoted {
		return Done
	}
	switch {
	case l.searches.unexplained > 0 && busy == 0 && (waiting == 0 || l.places() == 0):
		return Waiting
	case busy > 0, l.searches.running > 0, waiting > 0 && !l.cutOff():
		return Running
	case waiting > 0:
		return Waiting
	}
	if promoted {
		return Done
	}
	if l.awaitsEvents() || l.awaitsTrade() {
		return Waiting
	}
	// That its shops are closed lets no wave pass untried. Those that are away for longer than that are not waited for, unless nobody else is there.
	patient := !l.p.Waveless || l.awaitsCanaries()
	if patient && answered == 0 && w.Sites > 0 && (l.closed[l.st.Wave] > 0 || l.st.Totals.answered()+l.st.Totals.pending() == 0) {
		return Waiting
	}
	if patient && w.Unreachable > 0 && (l.lost[l.st.Wave] > 0 || l.storm()) {
		l.wake(l.now.Add(settleAfter / 2))
		return Running
	}
	if p.Bake > 0 && (w.answered() > 0 || !w.BakeUntil.IsZero()) { // its sites may have been suspended, or deleted, since it began
		if w.BakeUntil.IsZero() {
			w.BakeUntil = l.now.Add(p.Bake)
		}
		if l.now.Before(w.BakeUntil) {
			l.wake(w.BakeUntil)
			return Baking
		}
	}
	if p.Approval && (w.Sites > 0 || l.othersFollow() || l.outdatedFollow()) {
		return AwaitingApproval
	}
	if l.cutOff() {
		return Waiting
	}
	return Done
}

// othersFollow tells whether a later wave has sites. An approval is for them: it is asked for although no site is left in the wave that was to be looked at.
func (l *look) othersFollow() bool {
	return slices.ContainsFunc(l.st.Waves[l.st.Wave+1:], func(w WaveState) bool { return w.Sites > 0 })
}

// outdatedFollow reports whether an outdated site comes in this wave or after it. Its upgrade must bring it no unapproved content.
func (l *look) outdatedFollow() bool {
	return slices.ContainsFunc(l.sites, func(s Site) bool { return s.Outdated && (s.Wave == Later || s.Wave >= l.st.Wave) })
}

// open counts the sites of all waves that can be reached and have not been told, and those that change.
func (l *look) open() (waiting, busy int) {
	for i := range l.st.Waves {
		waiting += l.st.Waves[i].pending()
		busy += l.busy[i]
	}
	return waiting, busy
}

// storm tells whether sites are coming back in numbers.
func (l *look) storm() bool { return l.returned >= 3 && l.returned*100 >= l.members }
