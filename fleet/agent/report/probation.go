package report

import (
	"fmt"
	"maps"
	"time"

	"github.com/atollhq/atoll/fleet/agent/health"
	"github.com/atollhq/atoll/fleet/agent/message"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/internal/statustext"
)

// Probation is a change on which the site's verdict has yet to decide, or which has stopped the trade. The hub sees
// both as ordinary states of the app, so that a hub of any version waits or halts.
type Probation struct {
	Wanted, Before wire.Digest // empty for a removal, and for a new app
	Since          time.Time
	Proof          time.Duration // see blame.Times
	Failure        string        // empty while undecided
	RolledBack     bool
	Tentative      bool // the site may still put the change back
	Unproven       bool // the site has reopened without the change, which waits to be put back
	Returned       bool // the site has put the change back after it had reopened without
	Unexplained    bool // the site is closed, and no rollback has helped
}

// Rejected returns why the assigned release of an app was rolled back for stopping the trade, or "".
func (s *States) Rejected(app string) string {
	if r := s.Reviewed(); r != nil && r.Probations[app].RolledBack {
		return r.Probations[app].Failure
	}
	return ""
}

// RejectedBefore reports whether a change of dependency is rolled back for good, and came no later than that of app.
func (s *States) RejectedBefore(dependency, app string) bool {
	r := s.Reviewed()
	if r == nil {
		return false
	}
	p := r.Probations[dependency]
	return p.RolledBack && !p.Tentative && !p.Since.After(r.Probations[app].Since)
}

// withProbations returns the worker's states as the verdict qualifies them. The caller holds mu.
func (s *States) withProbations() map[string]wire.AppStatus {
	if s.review == nil || len(s.review.Probations) == 0 {
		return s.apps
	}
	apps := maps.Clone(s.apps)
	for name, p := range s.review.Probations {
		st, known := apps[name]
		if !known {
			st = wire.AppStatus{Name: name, Since: p.Since}
		}
		p.Tentative = p.Tentative || s.tentative[name]
		apps[name] = p.qualify(st, !known || st.Kept())
	}
	return apps
}

func (p Probation) qualify(st wire.AppStatus, absent bool) wire.AppStatus {
	runs := func(bundle wire.Digest) bool {
		if bundle == "" {
			return absent
		}
		return st.Bundle == bundle && health.Serves(st)
	}
	facts := wire.AppFacts{Suspect: true}
	failure := func(stage wire.Rollback, now string) string {
		facts = wire.AppFacts{Rollback: stage, StoppedTrade: true}
		return statustext.App{Rollback: stage, Reason: p.Failure, Now: now}.Format()
	}
	proof := fmt.Sprintf("%g s of trade", p.Proof.Seconds())
	switch {
	case p.Failure == "" && !absent && !health.Works(st.State):
		return st
	case p.Failure == "" && p.Unexplained:
		st.State, st.Text = wire.StateProgressing, statustext.Unexplained
	case p.Failure == "" && p.Returned:
		st.State, st.Text = wire.StateProgressing, statustext.PutBack+"; watched until its deadline, or until another push is found guilty"
	case p.Failure == "" && st.Facts.Deferring: // the proof begins only afterwards
		st.State, facts = wire.StateProgressing, st.Facts
	case p.Failure == "":
		st.State, st.Text = wire.StateProgressing, statustext.AwaitsProof+", which takes "+proof
	case !p.RolledBack:
		st.State, st.Text = wire.StateDegraded, failure(wire.NotRolledBack, "")
	case p.Tentative && p.Unexplained:
		st.State, st.Text = wire.StateProgressing, failure(wire.RollingBack, statustext.Unexplained)
	case p.Tentative && p.Unproven:
		st.State, st.Text = wire.StateProgressing, failure(wire.RollingBack, "the site has reopened, and puts the suspects back one at a time, each after "+proof)
	case p.Tentative:
		st.State, st.Text = wire.StateProgressing, failure(wire.RollingBack, "the site tests whether that helps, which takes "+proof)
	case runs(p.Before): // the worker's text lists what was kept
		st.State, st.Text = wire.StateRolledBack, message.Join(failure(wire.RolledBackFully, ""), st.Text)
	case st.State == wire.StateDegraded, st.State == wire.StateFailed:
		st.State, st.Text = wire.StateDegraded, failure(wire.RolledBackFully, st.Text)
	default:
		st.State, st.Text = wire.StateProgressing, failure(wire.RollingBack, "")
	}
	st.Wanted, st.Text, st.Facts = p.Wanted, wire.OneLine(st.Text), facts
	return st
}
