package probation

import (
	"slices"
	"time"

	"github.com/atollhq/atoll/fleet/api/wire"
)

// state is the judge's state machine. Its methods read no clock and do no I/O; docs/concepts/release-verdict.md has
// their table. Exported fields are stored. The clocks start anew with each leader, because a node may have restarted.
type state struct {
	Suspects []*suspect `json:"suspects"` // the oldest first
	// Changes are in the order of their activation. A change of an app begins where the app's previous one ends.
	Changes []*change `json:"changes"`
	Search  *search   `json:"search,omitempty"`
	// Undone has, by app, the key of the release that a person has undone last. A return to that release is no undo.
	Undone map[string]string `json:"undone,omitempty"`
}

type standing string

const (
	running standing = "running"
	// takenBack suspects are out for an experiment, or between two searches.
	takenBack standing = "takenBack"
	// unproven suspects were out when the site reopened. They are put back one by one while the site trades.
	unproven standing = "unproven"
	failed   standing = "failed"
)

// suspect is one push of one owner. Its changes are taken back together, since they may only work together.
type suspect struct {
	ID       int      `json:"id"`
	Push     string   `json:"push"`
	Standing standing `json:"standing"`
	Reason   string   `json:"reason,omitempty"` // why the suspect is out
	// Fix is set while the site has not traded since before the push, which therefore did not begin the outage.
	Fix     bool `json:"fix,omitempty"`
	Returns int  `json:"returns,omitempty"` // how often the suspect was unproven, and put back
	// RunsJobs is records.Probation.RunsJobs. It outlasts a search that has reopened the site, so the next one is short.
	RunsJobs bool `json:"runsJobs,omitempty"`
	// Accused marks the unproven suspect that explains the outage if all others pass. It is then not tried again.
	Accused bool `json:"accused,omitempty"`
	// Cleared means that another suspect explains the outage for which this one was out. Its rollout then need not wait
	// for the deadline.
	Cleared bool `json:"cleared,omitempty"`

	closed  time.Duration // of outage that nothing excuses
	settled time.Duration // since the suspect has taken its full effect
	// wasStuck is set if the site was closed while the suspect was stuckByItself, since the suspect last ran.
	wasStuck bool
	moved    bool // by the present search, so its starting pods are the search's own doing
}

// change is the step of one app from one release to the next. The empty key stands for the app's absence.
type change struct {
	App      string        `json:"app"`
	Suspect  int           `json:"suspect"`
	From     string        `json:"from,omitempty"`
	To       string        `json:"to,omitempty"`
	Bundle   wire.Digest   `json:"bundle,omitempty"` // of To
	Progress wire.Progress `json:"progress,omitzero"`
	Since    time.Time     `json:"since"`
	Costly   bool          `json:"costly,omitempty"`
	Guard    bool          `json:"guard,omitempty"`
	// Upgrade is App.Upgrades. It is stored because the judge needs it right after the restart that the change causes.
	Upgrade bool `json:"upgrade,omitempty"`
	// Undo marks a person's return to an earlier release. Progress.Hold is set with it, which 0.5 understands too.
	Undo bool `json:"undo,omitempty"`
	// Activated is unset while the change is only announced: the power may fail before the activation.
	Activated bool `json:"activated,omitempty"`
	Passed    bool `json:"passed,omitempty"`
	// Ran is the key of the app's active release once that has started. Only the app's last change has it up to date.
	Ran string `json:"ran,omitempty"`

	ranInTerm                  bool
	started, withdrawn, logged bool
	tradedWithout              time.Duration // since the worker has withdrawn the release
	traded, watched            time.Duration // of trade since the start: without a break, and in all
}

func (s *state) suspectOf(c *change) *suspect {
	for _, p := range s.Suspects {
		if p.ID == c.Suspect {
			return p
		}
	}
	return nil
}

func (s *state) changesOf(p *suspect) []*change {
	return filter(s.Changes, func(c *change) bool { return c.Suspect == p.ID })
}

func (s *state) has(p *suspect, is func(*change) bool) bool {
	return slices.ContainsFunc(s.changesOf(p), is)
}

func (s *state) passed(p *suspect) bool { return !s.has(p, func(c *change) bool { return !c.Passed }) }

// fresh reports whether a suspect goes back in the first move. A change that is costly or dangerous to take back waits
// for an experiment of its own.
func (s *state) fresh(p *suspect) bool {
	movable := s.has(p, func(c *change) bool { return !c.Progress.Hold })
	return movable && !s.passed(p) && !s.has(p, func(c *change) bool { return c.Costly || c.Guard })
}

// newUpgrade reports whether a suspect changes atoll's version, and has not passed.
func (s *state) newUpgrade(p *suspect) bool {
	return s.has(p, func(c *change) bool { return c.Upgrade && !c.Passed && !c.Progress.Hold })
}

func (s *state) those(standings ...standing) []*suspect {
	return filter(s.Suspects, func(p *suspect) bool { return slices.Contains(standings, p.Standing) })
}

// chain returns the changes of one app, the oldest first.
func (s *state) chain(app string) []*change {
	return filter(s.Changes, func(c *change) bool { return c.App == app })
}

// undone returns the end of an app's chain that is not in effect. A change takes all later ones of its app along.
func (s *state) undone(app string) []*change {
	chain := s.chain(app)
	for i, c := range chain {
		if s.suspectOf(c).Standing != running && !c.Progress.Hold {
			return chain[i:]
		}
	}
	return nil
}

// latest returns the last change of each app.
func (s *state) latest() map[string]*change {
	all := map[string]*change{}
	for _, c := range s.Changes {
		all[c.App] = c
	}
	return all
}

// targets returns the key of the release that each app has to run.
func (s *state) targets() map[string]string {
	keys := map[string]string{}
	for app, c := range s.latest() {
		keys[app] = c.To
		undone := s.undone(app)
		if len(undone) > 0 {
			keys[app] = undone[0].From
		}
	}
	return keys
}

// drop forgets changes, and the suspects and the search that are empty without them.
func (s *state) drop(changes ...*change) {
	for _, c := range s.Changes {
		if slices.Contains(changes, c) && (!c.Passed || s.suspectOf(c).Standing != running) {
			s.dropAccusation()
		}
	}
	s.Changes = filter(s.Changes, func(c *change) bool { return !slices.Contains(changes, c) })
	s.Suspects = filter(s.Suspects, func(p *suspect) bool { return len(s.changesOf(p)) > 0 })
	if len(s.those(running, takenBack)) == 0 {
		s.Search = nil
	}
}

// dropThrough forgets changes that stay active, with the earlier changes of their apps. An earlier one that remained
// would become the app's target, and the judge would activate its release.
func (s *state) dropThrough(changes ...*change) {
	for _, c := range changes {
		chain := s.chain(c.App)
		s.drop(chain[:slices.Index(chain, c)+1]...)
	}
}

// add appends a change to the suspect of that push and standing, which may be new.
func (s *state) add(c *change, like suspect) {
	joins := filter(s.those(like.Standing), func(p *suspect) bool { return p.Push == like.Push })
	if len(joins) == 0 {
		for _, p := range s.Suspects {
			like.ID = max(like.ID, p.ID+1)
		}
		joins, s.Suspects = []*suspect{&like}, append(s.Suspects, &like)
	}
	c.Suspect, joins[0].closed = joins[0].ID, 0
	s.Changes = append(s.Changes, c)
}

// fail rolls a suspect back for good. Later releases of its apps build on it, and fail with it.
func (s *state) fail(p *suspect) {
	p.Standing = failed
	s.dropAccusation()
	for _, c := range s.changesOf(p) {
		chain := s.chain(c.App)
		at, last := slices.Index(chain, c), chain[len(chain)-1]
		if at >= 0 {
			c.To, c.Bundle = last.To, last.Bundle
			s.drop(chain[at+1:]...)
		}
	}
}

func filter[T any](all []T, keep func(T) bool) (kept []T) {
	for _, x := range all {
		if keep(x) {
			kept = append(kept, x)
		}
	}
	return kept
}
