package probation

import (
	"fmt"
	"slices"
	"time"

	"github.com/atollhq/atoll/fleet/api/wire"
)

const (
	// repeats is how often a search that has found nothing is repeated.
	repeats = 5
	// jobsRound is the round after which rollbacks run Jobs, for one rest. A Job may be a migration, so this is the last
	// resort, and a short outage of a provider does not get that far.
	jobsRound = 1
)

// search is a series of experiments, each with other suspects taken back. It ends when the site has traded again.
type search struct {
	Reason string `json:"reason"`
	Round  int    `json:"round,omitempty"`
	// Tried has the fingerprint of each experiment that has failed in this round.
	Tried []string `json:"tried,omitempty"`
	// Resting is set between two rounds and after the last.
	Resting bool `json:"resting,omitempty"`
	// Confounded is set if a push, an app's own rollback or the end of a fault may be what reopens the site.
	Confounded bool `json:"confounded,omitempty"`

	starting, closed, open time.Duration // in the present experiment
	rested                 time.Duration // in this round
	reopened               bool          // in the present experiment, if only briefly
}

func (r *search) exhausted() bool { return r.Resting && r.Round >= repeats }

func (r *search) unexplained() bool { return r != nil && (r.Resting || r.Round > 0) }

// pause is 1, 4, 16, 64 and 256 minutes.
func (r *search) pause(v view) time.Duration { return 3 * v.times.Outage << (2 * r.Round) }

// patience grows, because pods that have crashed for a while wait longer before their next start.
func (r *search) patience(v view) time.Duration { return v.times.Outage * time.Duration(r.Round+1) }

func (s *state) continueSearch(v view) {
	r := s.Search
	justStarted := func(p *suspect) bool {
		return !p.moved && !s.passed(p) && !s.starting(p, v) && p.settled < v.times.Effect
	}
	justReopened := v.open && !r.reopened
	// The rollback of an upgrade restarts the nodes. If that counted as a fault, every bad upgrade would run three times.
	ownRestart := slices.ContainsFunc(s.those(takenBack), s.newUpgrade)
	fault := v.stopped && v.recovering && !v.handover && !ownRestart
	if fault || (justReopened && slices.ContainsFunc(s.those(running), justStarted)) {
		r.Confounded = true
	}
	r.reopened = r.reopened || v.open
	starting := slices.ContainsFunc(s.Suspects, func(p *suspect) bool { return p.moved && s.starting(p, v) })
	switch {
	case starting && r.starting < v.times.Recovery:
		r.closed, r.open = 0, 0
		if !v.recovering {
			r.starting += v.elapsed
		}
	case v.open:
		r.open += v.elapsed
	case v.recovering, s.interrupted(v):
		r.closed, r.open = 0, 0
	case v.stopped:
		r.closed, r.open = r.closed+v.elapsed, 0
		if r.Resting {
			r.rested += v.elapsed
		}
	}
	first := s.firstMove(v)
	joins := v.stopped && !r.Resting && !s.tried(first) &&
		slices.ContainsFunc(first, func(p *suspect) bool { return p.Standing == running && !p.moved && s.overdue(p, v) })
	switch {
	case v.proven && r.open >= v.times.Proof:
		s.conclude(v)
	case joins && r.reopened: // another push has closed the site again, and gets a search of its own
		s.conclude(v)
	case joins: // its pods were still starting at the first move
		s.takeBack(first)
	case !v.stopped || r.closed < r.patience(v) || r.exhausted():
	case r.Resting && r.rested >= r.pause(v):
		r.Round, r.Tried, r.rested = r.Round+1, nil, 0
		for _, p := range s.those(running, takenBack) {
			p.RunsJobs = false
		}
		s.nextExperiment(v)
	default: // also in a rest, for a suspect that has joined since
		s.nextExperiment(v)
	}
}

// nextExperiment notes that the site does not trade as it is, and goes on.
func (s *state) nextExperiment(v view) {
	r := s.Search
	if !s.tried(s.those(takenBack)) {
		r.Tried = append(r.Tried, s.fingerprint(s.those(takenBack)))
	}
	candidates := s.candidates(v)
	for _, out := range s.experiments(candidates, v) {
		if !s.tried(out) {
			r.Resting = false
			s.takeBack(out)
			return
		}
	}
	if !r.Resting { // in the state that last traded, with the fixes that people have pushed since
		r.Resting = true
		s.takeBack(filter(candidates, func(p *suspect) bool { return !p.Fix && !s.passed(p) }))
		for _, p := range s.those(takenBack) {
			p.RunsJobs = r.Round == jobsRound
		}
	}
}

// firstMove lists the suspects without which the site is in the state that last traded.
func (s *state) firstMove(v view) []*suspect { return filter(s.candidates(v), s.fresh) }

// experiments lists the sets of suspects to take back, in order. The first is empty: the assigned state. The state that
// last traded fails if a good push has migrated data, or if a passed suspect is at fault. So each is also tried alone.
func (s *state) experiments(candidates []*suspect, v view) [][]*suspect {
	candidates = filter(candidates, func(p *suspect) bool {
		return s.Search.Round == 0 || !s.passed(p) || !s.has(p, func(c *change) bool { return c.Costly })
	})
	all := [][]*suspect{nil, s.firstMove(v)}
	for _, p := range candidates {
		all = append(all, []*suspect{p})
	}
	return append(all, candidates)
}

func (s *state) tried(out []*suspect) bool {
	return slices.Contains(s.Search.Tried, s.fingerprint(out))
}

// fingerprint is equal for sets of suspects whose rollback gives the same releases.
func (s *state) fingerprint(out []*suspect) string {
	keys := map[string]string{}
	for _, c := range slices.Backward(s.Changes) {
		if !c.Progress.Hold && slices.Contains(out, s.suspectOf(c)) {
			keys[c.App] = c.From
		}
	}
	return wire.DigestOf(fmt.Append(nil, keys)).Short() // fmt sorts the keys
}

// takeBack makes out the only suspects that are taken back.
func (s *state) takeBack(out []*suspect) {
	r := s.Search
	r.starting, r.closed, r.open, r.reopened, r.Confounded = 0, 0, 0, false, false
	for _, p := range s.those(running, takenBack) {
		to := running
		if slices.Contains(out, p) && s.has(p, func(c *change) bool { return !c.Progress.Hold }) {
			to, p.Reason = takenBack, r.Reason
		}
		if p.Standing != to {
			s.move(p, to)
		}
	}
}
