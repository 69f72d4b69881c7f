package probation

import (
	"cmp"
	"slices"
	"time"

	"github.com/atollhq/atoll/fleet/agent/health"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/internal/blame"
)

// longestWatch caps a change's deadline: that of an upgrade is hours, in which much else can stop a shop.
const longestWatch = 10 * time.Minute

// step lets v.elapsed pass.
func (s *state) step(v view) {
	for _, c := range s.Changes {
		c.tick(v, !slices.Contains(s.undone(c.App), c))
	}
	s.noteWithdrawn(v)
	interrupted := s.interrupted(v)
	for _, p := range s.Suspects {
		p.settled += v.elapsed
		if s.starting(p, v) {
			p.settled = 0
		}
		switch {
		case v.stopped && !v.recovering && s.stuck(p, v): // the site has waited already
			p.closed, p.wasStuck = v.times.Outage, s.stuckByItself(p, v)
		// Short recoveries do not reset the sum, or a release that opens and closes the shop by turns would stay.
		case v.recovering, v.proven, interrupted, s.starting(p, v):
			p.closed = 0
		case v.stopped:
			p.closed += v.elapsed
		}
	}
	switch {
	case s.Search != nil:
		s.continueSearch(v)
	case v.stopped:
		s.beginSearch(v)
	case v.open:
		s.watch(v)
	}
}

// noteWithdrawn lets go of a release that has failed its own rules, once the site trades without it: a later search
// must not retry that release. Until then, the app's own rollback may be what keeps the site closed.
func (s *state) noteWithdrawn(v view) {
	for app, last := range s.latest() {
		was := last.withdrawn
		last.withdrawn = v.apps[app].Phase == Withdrawn && len(s.undone(app)) == 0
		if last.withdrawn && !was && s.Search != nil {
			s.Search.Confounded = true
		}
		last.tradedWithout += v.elapsed
		if !last.withdrawn || !was || !v.open {
			last.tradedWithout = 0
		}
		neverServed := last.withdrawn && !last.Passed && v.proven // the earlier pods have sold all along
		if neverServed || last.tradedWithout >= v.times.Proof {
			s.dropThrough(last)
		}
	}
}

// recall corrects the worker's facts about the app of which c is the last change. A new leader's worker takes every
// unready pod for one that is starting. If another push keeps that pod unready, the app would excuse the outage until
// its deadline.
func (c *change) recall(facts App, active, target string) App {
	c.Upgrade = c.Upgrade || facts.Upgrades
	switch {
	case active != target:
		c.Ran, facts.Phase = "", Starting
	case facts.Phase == Started:
		c.Ran, c.ranInTerm = active, true
	case c.Ran != active:
		c.Ran = ""
	case facts.Phase == Starting && c.Ran != "" && !c.ranInTerm:
		facts.Phase, facts.Interrupts = Started, false
	}
	return facts
}

func (c *change) tick(v view, inEffect bool) {
	started := inEffect && v.apps[c.App].Phase == Started
	switch {
	case !started, !v.open:
		c.traded = 0
	case c.started:
		c.traded += v.elapsed
	}
	if v.open && inEffect && (c.Passed || (c.started && started)) {
		c.watched += v.elapsed
	}
	c.started = started
}

// watch is the step of a site that trades.
func (s *state) watch(v view) {
	for _, p := range s.Suspects {
		p.Fix, p.moved, p.wasStuck = false, false, p.wasStuck && p.Standing != running
		if p.Cleared && p.Standing == running && s.passed(p) {
			p.Cleared, p.Returns = false, 0
		}
	}
	for _, c := range s.Changes {
		over := c.Passed && c.watched > min(health.Deadline(c.Progress), longestWatch)
		if over && s.suspectOf(c).Standing == running && s.chain(c.App)[0] == c {
			s.drop(c)
		}
	}
	s.tryNext(v)
}

// move takes a suspect back or puts it back. What the site has traded so far proves nothing about the result.
func (s *state) move(p *suspect, to standing) {
	p.Standing, p.moved, p.closed, p.Cleared = to, true, 0, p.Cleared && to == running
	p.wasStuck = p.wasStuck && to != running
	for _, c := range s.Changes {
		c.traded = 0
	}
}

// starting reports whether a suspect has yet to take its full effect on sales.
func (s *state) starting(p *suspect, v view) bool {
	return !s.stuck(p, v) && s.has(p, func(c *change) bool { return v.apps[c.App].Phase == Starting && v.apps[c.App].Role != Unneeded })
}

// interrupted reports whether a push restarts something that sales need, which excuses all suspects.
func (s *state) interrupted(v view) bool {
	return slices.ContainsFunc(s.Changes, func(c *change) bool {
		app, p := v.apps[c.App], s.suspectOf(c)
		return app.Phase == Starting && app.Role == Needed && app.Interrupts && !p.moved && !s.stuck(p, v)
	})
}

// eligible lists the suspects that may explain the outage. A failed node is a better explanation than a release with
// which the site has traded.
func (s *state) eligible(v view) []*suspect {
	return filter(s.those(running, takenBack), func(p *suspect) bool { return !v.impaired || !s.passed(p) })
}

// candidates lists the suspects that a search may take back now, the likeliest first.
func (s *state) candidates(v view) []*suspect {
	return s.ranked(filter(s.eligible(v), func(p *suspect) bool { return p.moved || p.Standing == takenBack || !s.starting(p, v) }), v)
}

func (s *state) ranked(suspects []*suspect, v view) []*suspect {
	timing := func(p *suspect) int {
		switch {
		case p.Fix, !s.has(p, func(c *change) bool { return !c.withdrawn }):
			return 0
		case s.passed(p):
			return 1
		}
		return 2
	}
	role := func(p *suspect) Role {
		most := Unneeded
		for _, c := range s.changesOf(p) {
			if !c.Guard && !c.Costly { // these go back last
				most = max(most, v.apps[c.App].Role)
			}
		}
		return most
	}
	return slices.SortedFunc(slices.Values(suspects), func(a, b *suspect) int {
		return cmp.Or(timing(b)-timing(a), b.Returns-a.Returns, int(role(b)-role(a)), b.ID-a.ID)
	})
}

// overdue reports whether the site has been closed with a suspect for too long. The site has traded with a passed
// suspect, so a short outage more likely has another cause. A fix may have to wait for the restart of a crashed pod.
func (s *state) overdue(p *suspect, v view) bool {
	if s.fresh(p) && !p.Fix {
		return p.closed >= v.times.Confirm
	}
	return p.closed >= v.times.Outage
}

func (s *state) beginSearch(v view) {
	candidates := s.candidates(v)
	freshAndOverdue := slices.ContainsFunc(s.firstMove(v), func(p *suspect) bool { return !p.Fix && s.overdue(p, v) })
	if len(candidates) == 0 || (!freshAndOverdue && !s.overdue(candidates[0], v)) {
		return
	}
	s.Search = &search{Reason: blame.FailurePrefix + shorten(v.text)}
	s.nextExperiment(v)
}

// shorten leaves room in a status for the list of what a rollback has kept.
func shorten(text string) string {
	const room = wire.MaxText / 2
	if runes := []rune(text); len(runes) > room {
		return string(runes[:room]) + "..."
	}
	return text
}
