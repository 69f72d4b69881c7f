package probation

import "slices"

// maxReturns bounds how often a trading site risks another outage for one suspect.
const maxReturns = 2

// conclude ends the search at a site that has reopened. What is out stays out, until tryNext has found the guilty one.
func (s *state) conclude(v view) {
	out := s.ranked(s.those(takenBack), v)
	explained := len(out) > 0 && s.explains(out[0], v)
	s.Search = nil
	s.dropAccusation()
	for _, p := range out {
		p.Standing = unproven
	}
	if !explained {
		return
	}
	group := s.related(out[0])
	accused := slices.MaxFunc(group, func(a, b *suspect) int { return a.ID - b.ID }) // the site has run only the newest
	others := filter(out, func(p *suspect) bool { return !slices.Contains(group, p) })
	newcomer := slices.ContainsFunc(others, func(p *suspect) bool { return p.Returns == 0 })
	switch {
	case len(others) == 0, out[0].Returns >= maxReturns && !newcomer:
		s.convict(accused)
	case !slices.ContainsFunc(out, s.passed): // passing again would not clear a suspect that fails late
		accused.Accused = true
	}
}

// explains reports whether the outage can be blamed on a suspect without trying the suspect again. A reopening alone
// can be chance, as when a payment provider fails for a minute. So the site has to have closed right after the push and
// reopened right after the rollback, or to have reopened without the suspect before, or the suspect's own pods have to
// have been stuck.
func (s *state) explains(p *suspect, v view) bool {
	r := s.Search
	// Until a rollback is through, the pods of the suspect itself may be what serves.
	pending := s.has(p, func(c *change) bool { return !c.Progress.Hold && v.apps[c.App].Phase < Started })
	switch {
	case p.Returns >= maxReturns, p.wasStuck && !pending && !r.Resting:
		return true
	case pending, r.Confounded:
		return false
	case p.Returns > 0:
		return true
	}
	closedAtOnce := !p.Fix && s.has(p, func(c *change) bool { return !c.Passed && c.watched < 2*v.times.Effect })
	return closedAtOnce && !r.Resting && r.closed < v.times.Effect
}

// dropAccusation is for when another suspect may explain the outage, or can no longer be cleared.
func (s *state) dropAccusation() {
	for _, p := range s.Suspects {
		p.Accused = false
	}
}

func (s *state) convict(p *suspect) {
	for _, earlier := range s.related(p)[1:] {
		s.absorb(earlier, p)
	}
	s.dropThrough(filter(s.changesOf(p), func(c *change) bool { return c.Progress.Hold })...) // the site trades with these
	s.fail(p)
	for _, other := range s.those(running, unproven) {
		other.Cleared = other.Returns > 0 || other.Standing == unproven
	}
}

// absorb makes a suspect part of a later one that has replaced all its releases. Trying the earlier one would risk an
// outage for releases that are no longer assigned.
func (s *state) absorb(earlier, later *suspect) {
	replaced := func(c *change) bool {
		return slices.ContainsFunc(s.successors(c), func(next *change) bool { return next.Suspect == later.ID })
	}
	if s.has(earlier, func(c *change) bool { return c.Progress.Hold || !replaced(c) }) {
		return
	}
	for _, c := range s.changesOf(earlier) {
		next := s.successors(c)[0]
		next.From, next.Since = c.From, c.Since
		s.drop(c)
	}
}

func (s *state) successors(c *change) []*change {
	chain := s.chain(c.App)
	return chain[slices.Index(chain, c)+1:]
}

// related returns an unproven suspect with those that share an app with it. They are put back together, because the
// release between two of them may be one that its owner has corrected since.
func (s *state) related(p *suspect) []*suspect {
	group := []*suspect{p}
	for i := 0; i < len(group); i++ { // the list grows
		for _, c := range s.changesOf(group[i]) {
			for _, sibling := range s.chain(c.App) {
				other := s.suspectOf(sibling)
				if other.Standing == unproven && !slices.Contains(group, other) {
					group = append(group, other)
				}
			}
		}
	}
	return group
}

// tryNext puts the least likely unproven suspect back. One at a time, so that the next outage has one explanation.
func (s *state) tryNext(v view) {
	undecided := filter(s.those(running), func(p *suspect) bool { return p.Returns > 0 && !s.passed(p) })
	busy := slices.ContainsFunc(undecided, func(p *suspect) bool { // a suspect that never starts holds up no other
		return s.has(p, func(c *change) bool { return !c.Passed && (c.started || v.apps[c.App].Phase == Starting) })
	})
	waiting := s.ranked(s.those(unproven), v)
	if len(waiting) == 0 || busy || !v.proven || v.recovering {
		return
	}
	isAccused := func(p *suspect) bool { return p.Accused }
	others := filter(waiting, func(p *suspect) bool { return !slices.ContainsFunc(s.related(p), isAccused) })
	switch {
	case len(others) > 0:
		s.giveChance(others[len(others)-1])
	case len(undecided) == 0:
		s.convict(waiting[slices.IndexFunc(waiting, isAccused)])
	default:
		s.dropAccusation()
	}
}

func (s *state) giveChance(next *suspect) {
	for _, p := range s.related(next) {
		p.Returns++
		s.move(p, running)
		for _, c := range s.changesOf(p) {
			c.Passed, c.watched = false, 0
		}
	}
}
