package probation

import (
	"slices"

	"github.com/atollhq/atoll/fleet/internal/blame"
)

// maxSuspects bounds the record and the length of a search. The oldest running suspect makes room.
const maxSuspects = 32

// judges reports whether a change that is activated now becomes a suspect. At a site that has been closed for another
// reason, or that has given up, a change counts as a repair: those may take several pushes.
func (s *state) judges(v view) bool {
	if v.trades {
		return true
	}
	if s.Search != nil {
		return !s.Search.exhausted()
	}
	return v.mayReopen || len(s.eligible(v)) > 0
}

// noteUndo finds out whether a change undoes or reverts a release. c.Undo is the hub's word, and returns is
// Change.Returns.
func (s *state) noteUndo(c *change, returns bool) {
	undone, known := s.Undone[c.App]
	switch {
	case c.From == c.To, known && undone == c.To && !c.Undo: // the second is a resume, which is judged like any push
		c.Undo = false
	case c.Undo, returns, slices.ContainsFunc(s.chain(c.App), func(earlier *change) bool { return earlier.From == c.To }):
		if s.Undone == nil {
			s.Undone = map[string]string{}
		}
		s.Undone[c.App], c.Undo, c.Progress.Hold = c.From, true, true
	default:
		delete(s.Undone, c.App)
	}
}

// begin announces a change. c.From is the release that runs.
func (s *state) begin(c *change, push string, v view) {
	s.supersede(c, v)
	chain := s.chain(c.App)
	for i, earlier := range chain {
		if c.Undo && earlier.From == c.To && (!earlier.Passed || !v.open) { // as if the release had never come
			s.drop(chain[i:]...)
			return
		}
	}
	if c.From == c.To {
		return
	}
	for _, earlier := range chain { // no way leads back past this change
		earlier.Progress.Hold = earlier.Progress.Hold || c.Progress.Hold
	}
	s.add(c, suspect{Push: push, Standing: running, Fix: !v.open})
	if len(s.those(running)) > maxSuspects {
		s.acquit(s.those(running)[0])
	}
}

// supersede links c to the earlier changes of its app. A correction is tried together with the rest of its suspect.
func (s *state) supersede(c *change, v view) {
	if s.Search != nil && !v.open {
		s.Search.Confounded = true
	}
	s.drop(filter(s.chain(c.App), func(earlier *change) bool { return s.suspectOf(earlier).Standing == failed })...)
	chain := s.chain(c.App)
	if len(s.undone(c.App)) > 0 {
		c.From = chain[len(chain)-1].To
	}
	for len(chain) > 0 && chain[len(chain)-1].To != c.From { // the worker has rolled that release back
		s.drop(chain[len(chain)-1])
		chain = s.chain(c.App)
	}
	for _, earlier := range chain {
		earlier.Activated = true
		p := s.suspectOf(earlier)
		p.Fix = p.Fix || !v.open
		if s.Search != nil && !v.open { // the experiments ran beside a release that may have been bad too
			s.Search.Tried = nil
		}
		s.overrule(p)
	}
}

// overrule puts a suspect back at somebody's request. What the search has learned may no longer hold.
func (s *state) overrule(p *suspect) {
	if p.Standing == takenBack {
		s.Search = &search{Reason: p.Reason, Confounded: true}
	}
	if p.Standing != running || !s.passed(p) {
		s.dropAccusation()
	}
	if p.Standing != running {
		s.move(p, running)
	}
}

// acquit forgets a running suspect, and what preceded it in its apps.
func (s *state) acquit(p *suspect) {
	for _, c := range s.changesOf(p) {
		if !slices.Contains(s.undone(c.App), c) {
			s.dropThrough(c)
		}
	}
}

// planDowntime ends all suspicion, since the outage that follows is intended.
func (s *state) planDowntime() {
	s.dropAccusation()
	for _, p := range s.those(takenBack) {
		p.Standing = unproven
	}
	for _, p := range s.those(running) {
		s.acquit(p)
	}
	s.Search = nil
}

// retry ends the rollback of an app's suspect. The activator treats a failed suspect's changes as new ones.
func (s *state) retry(app string) {
	for _, c := range s.chain(app) {
		p := s.suspectOf(c)
		switch {
		case p == nil:
		case p.Standing == failed:
			s.drop(s.changesOf(p)...)
		default:
			s.overrule(p)
		}
	}
}

// follow reconciles the changes with the keys of the active and of the assigned releases.
func (s *state) follow(active, assigned map[string]string) {
	for app, last := range s.latest() {
		last.Activated = last.Activated || active[app] == last.To
		if !last.Activated {
			s.drop(last)
		}
		chain, undone := s.chain(app), s.undone(app)
		switch {
		case !slices.ContainsFunc(chain, func(c *change) bool { return c.From == active[app] || c.To == active[app] }):
			s.drop(chain...)
		case len(undone) > 0 && s.suspectOf(undone[0]).Standing != failed && undone[0].From == active[app] && active[app] == assigned[app]:
			s.drop(undone...) // the hub has withdrawn what the site had taken back
		}
	}
}

// due lists the changes with which the site has traded for long enough to pass.
func (s *state) due(v view) []*change {
	return filter(s.Changes, func(c *change) bool {
		return s.Search == nil && !c.Passed && c.traded >= v.times.Proof && s.suspectOf(c).Standing == running
	})
}

// checked passes a change that is due, unless it keeps pods from starting again.
func (s *state) checked(c *change, broken string) {
	if broken == "" {
		c.Passed = true
		return
	}
	chain := s.chain(c.App)
	p := s.suspectOf(chain[len(chain)-len(s.undone(c.App))-1]) // the check has seen the app's newest release
	p.Reason = blame.FailurePrefix + shorten(broken)
	s.move(p, failed)
	s.fail(p)
}
