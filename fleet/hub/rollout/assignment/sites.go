package assignment

import (
	"cmp"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/atollhq/atoll/fleet/hub/rollout"
)

const (
	// MaxInFlight limits the assignments that sites have not accepted yet. The hub writes assignments much faster than
	// sites fetch them. Without a limit, thousands of sites would start a release long after it was held.
	MaxInFlight = 1000
	// ackTimeout is how long an assignment counts as in flight.
	ackTimeout = 10 * time.Second
)

// Sites are the observed sites, by name.
type Sites map[string]*Site

// Assigned records a new assignment, so that the other rollouts see it before the site is observed again.
func (all Sites) Assigned(l *Ledger, name string, a Assignment, now time.Time) {
	s := all[name]
	if s == nil {
		return
	}
	s.empty, s.partial, s.assignedAt = a.Empty(), s.partial && a.Release == "", now.UTC().Truncate(time.Second)
	for i := range s.rollouts {
		if assigned := l.Active[i].AssignedIn(a); assigned != s.rollouts[i].assigned {
			s.rollouts[i] = new(*s.rollouts[i])
			s.rollouts[i].assigned = assigned
		}
	}
}

// Step is the next step of one rollout.
type Step struct {
	// Start is the new Change of a queued rollout whose turn has come. Lift means that a halt is over, because all apps
	// that failed have been replaced. With either, the rest of the step is empty.
	Start *Change
	Lift  bool
	// FailedApps are those of api.RolloutStatus.
	FailedApps []string
	// RetryNote is api.RolloutStatus.Retry.
	RetryNote string

	Hold   bool // the rollout has halted; set spec.hold before anything else is written
	Status rollout.Status
	Assign []string  // candidates for Ledger.Advance
	Queue  []string  // candidates for Ledger.Queue
	Revert []string  // candidates for Ledger.Revert
	Retry  []string  // candidates for Ledger.RetryTerms
	Failed []string  // the sites that Status.Failures counts
	More   bool      // MaxInFlight has shortened Assign or Queue
	Next   time.Time // when to decide again if nothing happens; zero means never
}

// Decide returns the next step of the active rollout with index i.
func (all Sites) Decide(l *Ledger, i int, now time.Time) Step {
	r := l.Active[i]
	if r.Queued() {
		return l.decideQueued(r, now)
	}
	buffers := idleBuffers.Get().(*planBuffers)
	defer idleBuffers.Put(buffers)
	names, input, opens := all.planInput(r, i, now, buffers)
	before := r.Status
	before.PeakHealthy = r.PeakHealthy
	actions := rollout.Plan(r.Policy, before, input, now)
	byRule := r.Policy.Hold && r.SteeredBy == "" && !r.Repeats && !r.parentStop
	// A rollout that is done can still halt. The hub writes the hold before the status, and may have crashed in
	// between. Planning again without the hold finds the halt once more.
	if byRule && actions.Status.State == rollout.Done {
		unheld := r.Policy
		unheld.Hold = false
		if again := rollout.Plan(unheld, before, input, now); again.Hold {
			actions = again
		}
	}
	step := Step{Hold: actions.Hold, Status: actions.Status, Next: Earlier(actions.Next, opens)}
	for _, site := range actions.Failed {
		step.Failed = append(step.Failed, names[site])
	}
	if r.IsEmpty() && step.Status.State == rollout.Done && step.Status.Totals.Sites == 0 {
		step.Status.Message = noAppsMessage
	}
	if step.Status.State == rollout.Halted {
		step.FailedApps = all.failedApps(r, i, step.Failed)
		if byRule && len(step.FailedApps) > 0 && !slices.ContainsFunc(step.FailedApps, r.Covers) {
			return Step{Lift: true}
		}
	}
	if step.Status.State == rollout.Halted {
		for name, s := range all {
			// A halt takes the release back from every site that has not accepted it. After a hold, Terms withholds it.
			if s.rollouts[i].unaccepted && s.eligible && !editedSinceStop(step.Status, s.edited, s.assignedAt) {
				step.Revert = append(step.Revert, name)
			}
		}
		slices.Sort(step.Revert)
	}
	if wanted := len(actions.Tell) + len(actions.Queue); wanted > 0 {
		free := all.capacity(r.Policy, now)
		n := min(len(actions.Tell), free)
		for _, site := range actions.Tell[:n] {
			step.Assign = append(step.Assign, names[site])
		}
		for _, site := range actions.Queue[:min(len(actions.Queue), free-n)] {
			step.Queue = append(step.Queue, names[site])
		}
		step.More = free < wanted
	}
	all.planRetries(r, i, &step, now)
	return step
}

// failedApps adds the apps that fail at some sites to those that a halt is known to be about.
func (all Sites) failedApps(r *Rollout, i int, failed []string) []string {
	apps := slices.Clone(r.FailedApps)
	for _, name := range failed {
		if suspects := all[name].rollouts[i].suspects; suspects != "" {
			apps = append(apps, strings.Split(suspects, ",")...)
		} else {
			apps = append(apps, r.Apps...)
		}
	}
	slices.Sort(apps)
	return slices.Compact(apps)
}

// Earlier returns the earlier of two times, where zero means never.
func Earlier(a, b time.Time) time.Time {
	if a.IsZero() || (!b.IsZero() && b.Before(a)) {
		return b
	}
	return a
}

// planBuffers are reused, because each decision of each rollout needs a few hundred bytes for every site.
type planBuffers struct {
	names    []string
	observed []*Site // parallel to names; saves map lookups, which dominate in a large fleet
	input    []rollout.Site
}

var idleBuffers = sync.Pool{New: func() any { return &planBuffers{} }}

// planInput lists the sites for the planner, with their names: the members in order, then the others. opens is when
// the next window opens that a site waits for.
func (all Sites) planInput(r *Rollout, i int, now time.Time, b *planBuffers) (names []string, input []rollout.Site, opens time.Time) {
	*b = planBuffers{slices.Grow(b.names, len(all)), slices.Grow(b.observed, len(all)), slices.Grow(b.input, len(all))}
	names, observed := b.names, b.observed
	for _, name := range r.Members {
		if s := all[name]; s != nil {
			names, observed = append(names, name), append(observed, s)
		}
	}
	members := len(names)
	for name, s := range all {
		if members == len(all) {
			break
		}
		// Two kinds of site are left out. One without any assignment gets the approved release instead. One that has
		// the release but none of the rollout's apps says nothing about them.
		if _, member := r.Wave[name]; !member && !s.empty && !(s.rollouts[i].assigned && s.rollouts[i].unrelated) {
			names = append(names, name)
		}
	}
	slices.Sort(names[members:])
	for _, name := range names[members:] {
		observed = append(observed, all[name])
	}
	input = b.input[:len(names)]
	times := newWindowTimes(r, now)
	for n, name := range names {
		s, wave := observed[n], rollout.Later
		if n < members {
			wave = r.Wave[name]
		}
		p := s.rollouts[i]
		// After a restore of the hub, a site may be ahead of the backup. Any new assignment, even one that only changes
		// the release's name, would take it back to the backup outside all waves.
		leftAlone := !s.eligible || p.withheld || (s.ahead && p.assigned) || (s.restored && r.IsEmpty())
		input[n] = rollout.Site{
			Wave: wave, Reachable: s.reachable, Since: s.since, Held: leftAlone, Outdated: p.withheld && s.eligible && !r.IsEmpty(),
			Told: p.assigned, ToldAt: cmp.Or(p.deadlineAt, s.assignedAt), Given: p.givenAt, Busy: p.busy, Verdict: p.verdict, Judging: p.starting,
			Unaffected: wave == rollout.Later && p.givenAt.IsZero(), Measuring: p.measuring, Breached: p.breached, Trade: p.trade,
			Edited: s.edited,
		}
		if p.assigned {
			input[n].ToldAt = later(input[n].ToldAt, later(s.beganAt, p.renewedAt))
		}
		// The site occupies a slot until its deadline. A push of another app assigns the site anew, and must not extend
		// that time.
		if p.busy && s.reachable {
			input[n].ToldAt = Earlier(s.assignedAt, r.Created)
		} else if p.busy {
			input[n].ToldAt = s.since
		}
		opens = Earlier(opens, s.addStaging(&input[n], r, p, times))
	}
	return names, input, opens
}

// capacity returns how many sites may be assigned now. An undo or an immediate rollout does not wait for acceptance.
func (all Sites) capacity(p rollout.Policy, now time.Time) int {
	if p.Undo || p.Immediate {
		return MaxInFlight
	}
	free, recent := MaxInFlight, now.Add(-ackTimeout)
	for _, s := range all {
		if s.reachable && s.unaccepted && s.assignedAt.After(recent) {
			free--
		}
	}
	return max(free, 0)
}

// TakeUnassigned returns the sites that have no assignment and should get the approved release. It returns a site once
// for each observation. A main rollout that is done assigns its own members, so those are left out.
func (all Sites) TakeUnassigned(l *Ledger) (names []string) {
	approved := l.Approved()
	if approved.Empty() {
		return nil
	}
	var members map[string]int
	for _, r := range l.Active {
		if r.namesRelease && r.Approves() {
			members = r.Wave
		}
	}
	for name, s := range all {
		if lacks := s.empty || (s.partial && approved.Release != ""); !lacks || !s.eligible || s.requested {
			continue
		}
		if _, member := members[name]; !member || !s.empty || s.outdated {
			s.requested = true
			names = append(names, name)
		}
	}
	return names
}
