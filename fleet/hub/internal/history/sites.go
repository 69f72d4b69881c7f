package history

import (
	"slices"
	"time"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/rollout"
	"github.com/atollhq/atoll/fleet/sites"
)

const (
	// MaxInFlight limits the assignments that sites have not accepted yet. Rows are written much faster than sites
	// fetch them; without a limit, thousands of sites would start a release long after it was held.
	MaxInFlight = 1000
	// ackTimeout is how long an assignment counts as in flight.
	ackTimeout = 10 * time.Second
)

// Site is what the active rollouts need to know about one site. It is much smaller than a sites.Seat.
type Site struct {
	reachable  bool
	eligible   bool
	empty      bool // nothing is assigned
	unaccepted bool // the site has not confirmed its latest assignment
	ahead      bool // connected and Ahead
	requested  bool // returned by TakeUnassigned
	since      time.Time
	assignedAt time.Time
	rollouts   []progress // parallel to History.Active
}

// progress is a site's state in one rollout.
type progress struct {
	assigned  bool
	busy      bool
	starting  bool
	unrelated bool // the site has none of the rollout's apps
	verdict   rollout.Verdict
	givenAt   time.Time
}

// Observe summarises a site for the active rollouts.
func (h *History) Observe(s *sites.Seat) *Site {
	connected := s.Phase == api.PhaseConnected
	out := &Site{
		reachable: connected, eligible: Eligible(s), empty: AssignmentOf(s).Empty(), unaccepted: s.Accepted < s.Generation,
		ahead: connected && Ahead(s), since: s.Since, assignedAt: s.ToldAt, rollouts: make([]progress, len(h.Active)),
	}
	for i, r := range h.Active {
		r = r.AsKnownTo(s)
		assigned := r.AssignedIn(AssignmentOf(s))
		out.rollouts[i] = progress{
			assigned: assigned, busy: !assigned && r.busy(s), starting: r.starting(s), unrelated: !r.concerns(s),
			verdict: r.Verdict(s), givenAt: r.givenAt(s),
		}
	}
	return out
}

// Sites are the observed sites, by name.
type Sites map[string]*Site

// Assigned records a new assignment, so that the other rollouts see it before the site is observed again.
func (all Sites) Assigned(h *History, name string, a Assignment, now time.Time) {
	s := all[name]
	if s == nil {
		return
	}
	s.empty, s.assignedAt = a.Empty(), now.UTC().Truncate(time.Second)
	for i := range s.rollouts {
		s.rollouts[i].assigned = h.Active[i].AssignedIn(a)
	}
}

// Step is the next step of one rollout.
type Step struct {
	Hold   bool // the rollout has halted; set spec.hold before anything else is written
	Status rollout.Status
	Assign []string  // candidates for History.Advance
	Revert []string  // candidates for History.Revert
	More   bool      // MaxInFlight has shortened Assign
	Next   time.Time // when to decide again if nothing happens; zero means never
}

// Decide returns the next step of the active rollout with index i.
func (all Sites) Decide(h *History, i int, now time.Time) Step {
	r := h.Active[i]
	names, input := all.planInput(r, i)
	actions := rollout.Plan(r.Policy, r.Status, input, now)
	step := Step{Hold: actions.Hold, Status: actions.Status, Next: actions.Next}
	if step.Status.State == rollout.Halted {
		for name, s := range all {
			if s.unaccepted && s.eligible && s.rollouts[i].assigned && !s.assignedAt.After(step.Status.Since) {
				step.Revert = append(step.Revert, name)
			}
		}
		slices.Sort(step.Revert)
	}
	if len(actions.Tell) > 0 {
		n := min(len(actions.Tell), all.capacity(r.Policy, now))
		for _, site := range actions.Tell[:n] {
			step.Assign = append(step.Assign, names[site])
		}
		step.More = n < len(actions.Tell)
	}
	return step
}

// planInput lists the sites for the planner, with their names: the members in order, then the others.
func (all Sites) planInput(r *Rollout, i int) (names []string, input []rollout.Site) {
	names = make([]string, 0, len(all))
	for _, name := range r.Members {
		if all[name] != nil {
			names = append(names, name)
		}
	}
	members := len(names)
	for name, s := range all {
		// A site with no assignment gets the approved release instead. An assigned site without the rollout's apps says
		// nothing about them.
		if _, member := r.Wave[name]; !member && !s.empty && !(s.rollouts[i].assigned && s.rollouts[i].unrelated) {
			names = append(names, name)
		}
	}
	slices.Sort(names[members:])
	input = make([]rollout.Site, len(names))
	for n, name := range names {
		s, wave := all[name], rollout.Later
		if n < members {
			wave = r.Wave[name]
		}
		p := &s.rollouts[i]
		input[n] = rollout.Site{
			Wave: wave, Reachable: s.reachable, Since: s.since, Held: !s.eligible || s.ahead && p.assigned,
			Told: p.assigned, ToldAt: s.assignedAt, Given: p.givenAt, Busy: p.busy, Verdict: p.verdict, Judging: p.starting,
			Unaffected: wave == rollout.Later && p.givenAt.IsZero(),
		}
	}
	return names, input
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

// TakeUnassigned returns the sites that have nothing and should get the approved release, each once per observation.
// It leaves out the members of a catch-all that is done, which that rollout assigns itself.
func (all Sites) TakeUnassigned(h *History) (names []string) {
	if h.approvedOf("", 0) == "" {
		return nil
	}
	var members map[string]int
	for _, r := range h.Active {
		if r.IsCatchAll() && r.Status.State == rollout.Done {
			members = r.Wave
		}
	}
	for name, s := range all {
		if !s.empty || !s.eligible || s.requested {
			continue
		}
		if _, member := members[name]; !member {
			s.requested = true
			names = append(names, name)
		}
	}
	return names
}
