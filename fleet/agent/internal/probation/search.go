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
	// aloneFirst is how many suspects are tried alone before those that have not passed, and then all, are tried
	// together. A window can activate dozens.
	aloneFirst = 3
	// maxReturns bounds how often a trading site risks another outage for one suspect.
	maxReturns = 2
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
	// Confounded is set if a push or an app's own rollback may be what reopens the site.
	Confounded bool `json:"confounded,omitempty"`

	starting, closed, open time.Duration // in the present experiment
	rested                 time.Duration // in this round
}

func (r *search) exhausted() bool { return r.Resting && r.Round >= repeats }

func (r *search) unexplained() bool { return r != nil && (r.Resting || r.Round > 0) }

// pause is 1, 4, 16, 64 and 256 minutes.
func (r *search) pause(v view) time.Duration { return 3 * v.times.Outage << (2 * r.Round) }

// patience grows, because pods that have crashed for a while wait longer before their next start.
func (r *search) patience(v view) time.Duration { return v.times.Outage * time.Duration(r.Round+1) }

func (s *state) continueSearch(v view) {
	r := s.Search
	justStarted := func(p *suspect) bool { return p.Fix && !p.moved && !s.starting(p, v) && p.closed < v.times.Outage/2 }
	if r.open < v.times.Outage/2 && slices.ContainsFunc(s.those(running), justStarted) {
		r.Confounded = true
	}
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
	switch {
	case v.proven && r.open >= v.times.Proof:
		s.conclude(v)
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
	for _, out := range s.experiments(candidates) {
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

// experiments lists the sets of suspects to take back, in order. The first is empty: the assigned state.
func (s *state) experiments(candidates []*suspect) [][]*suspect {
	candidates = filter(candidates, func(p *suspect) bool {
		return s.Search.Round == 0 || !s.passed(p) || !s.has(p, func(c *change) bool { return c.Costly })
	})
	all := [][]*suspect{nil}
	for _, p := range candidates {
		all = append(all, []*suspect{p})
	}
	return slices.Insert(all, min(len(all), 1+aloneFirst), filter(candidates, func(p *suspect) bool { return !s.passed(p) }), candidates)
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
	r.starting, r.closed, r.open, r.Confounded = 0, 0, 0, false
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

// conclude ends the search at a site that trades again.
func (s *state) conclude(v view) {
	out := s.those(takenBack)
	guilty := filter(out, func(p *suspect) bool { return p.Returns >= maxReturns || s.shownGuilty(p, out, v) })
	for _, p := range out {
		p.Standing = unproven
	}
	s.Search = nil
	for _, p := range guilty {
		s.dropThrough(filter(s.changesOf(p), func(c *change) bool { return c.Progress.Hold })...) // the site trades with these
		s.fail(p)
	}
}

// shownGuilty reports whether two events point at a suspect. One can be chance, as when a payment provider fails for
// a minute. The site has reopened without the suspect; the other event is that the site closed right after the push,
// or has reopened without the suspect before.
func (s *state) shownGuilty(p *suspect, out []*suspect, v view) bool {
	// While a rollback is stuck, the pods of the suspect itself may be what serves.
	stuck := s.has(p, func(c *change) bool { return !c.Progress.Hold && v.apps[c.App].Phase < Started })
	others := filter(out, func(other *suspect) bool { return other != p })
	if stuck || s.Search.Confounded || !s.tried(others) {
		return false
	}
	return p.Returns > 0 || (!p.Fix && !s.passed(p) && !s.Search.Resting)
}
