package probation

import (
	"bytes"
	"cmp"
	"slices"
	"time"

	"github.com/atollhq/atoll/fleet/agent/records"
	"github.com/atollhq/atoll/fleet/api/wire"
)

// Stage is how far a release has come in its app's own trial. Unlike a suspect, a trial needs no verdict, so adopted
// clusters and guests have trials too.
type Stage int

// The stages, in order.
const (
	// Untried releases have no trial yet, or no good release to return to.
	Untried Stage = iota
	OnTrial
	// Watched releases have been healthy, and still go back if they are unhealthy at their deadline.
	Watched
	// Measured releases go back only if they breach a metric rule.
	Measured
	Proven
	Rejected
)

// Finding is what the worker has found out about a release.
type Finding int

// The findings.
const (
	Applied Finding = iota
	NotApplied
	HookFailed
	Healthy
	Unhealthy
	// Breached is the breach of a metric rule that asks for a rollback.
	Breached
	// RulesSettled means that the metric rules will never ask for that.
	RulesSettled
)

// Ruling is what follows from a finding. Each but Continue has its method of Trial.
type Ruling int

// The rulings.
const (
	Continue Ruling = iota
	Pass
	EndWatch
	EndMeasuring
	RollBack
)

// Trial decides on one release of an app. Its transitions change Record, which the worker then stores and follows.
type Trial struct {
	Record *records.Trial
	Clock  *Clock
	Key    string // of the release
	// Hold is set for a release that stays even if it fails: an undo, or one with `rollback: hold`.
	Hold     bool
	Deadline time.Duration
}

// Stage reads the release's stage from the record.
func (t Trial) Stage() Stage {
	switch r := t.Record; {
	case r.Bad == t.Key && r.Good != nil:
		return Rejected
	case r.Trying == t.Key:
		return OnTrial
	case records.KeyOf(r.Good) != t.Key:
		return Untried
	case r.Before != nil:
		return Watched
	case r.Fallback != nil:
		return Measured
	}
	return Proven
}

// Undecided reports whether the release's health may still roll it back.
func (t Trial) Undecided() bool { return t.Stage() == OnTrial || t.Stage() == Watched }

// Rule decides what follows from a finding.
func (t Trial) Rule(found Finding, now time.Time) Ruling {
	stage, measured := t.Stage(), t.Record.Fallback != nil
	switch {
	case stage == Rejected:
		return Continue
	case found == Healthy:
		return Pass
	case found == Applied && stage == Watched && t.trusted(now):
		return EndWatch
	case found == RulesSettled && measured:
		return EndMeasuring
	case t.Hold:
		return Continue
	case found == NotApplied && stage == OnTrial && t.spent(t.Deadline, now) > t.Deadline,
		found == HookFailed && stage == OnTrial,
		found == Unhealthy && t.Undecided(),
		found == Breached && measured:
		return RollBack
	}
	return Continue
}

// Due reports whether Begin has to be called before the release is applied.
func (t Trial) Due() bool { return t.Stage() != OnTrial && t.Record.Open(t.Key) }

// Supersede ends the watch of an earlier release. If that is unhealthy now, it is no place to return to, and the
// release before it becomes the good one again.
func (t Trial) Supersede(earlierIsUnhealthy bool) {
	r := t.Record
	if r.Before == nil || r.Watched(t.Key) {
		return
	}
	if earlierIsUnhealthy {
		r.Good = r.Before
	}
	r.Before = nil
}

// Begin starts the trial. serving are the published Services that have ready pods now. Those that a release without
// success has cut off count too, or the same mistake would pass in the next one.
func (t Trial) Begin(serving []records.Service, now time.Time) {
	r := t.Record
	for _, was := range r.Serving {
		listed := slices.ContainsFunc(serving, func(s records.Service) bool { return s.Namespace == was.Namespace && s.Name == was.Name })
		if !listed && r.Trying+r.Bad != "" {
			serving = append(serving, was)
		}
	}
	r.Trying, r.Since, r.Serving = t.Key, now.UTC(), serving
	r.Bad, r.Reason, r.Restored, r.StoppedTrade = "", "", false, false
}

// Pass makes the release a the good one, and reports whether that has changed the record. A release that runs pods is
// watched, and one with enforced metric rules is measured.
func (t Trial) Pass(a wire.App, runsPods, hasMetricRules bool) bool {
	r := t.Record
	// The hub may have sealed the same release's secrets to a new key. The record then needs the new ones.
	if records.KeyOf(r.Good) == t.Key && bytes.Equal(r.Good.Secrets, a.Secrets) && r.Trying == "" && r.Bad == "" && !r.Restored {
		return false
	}
	// The record holds the secrets of all its releases, and has to fit into one value of the datastore.
	if t.Stage() == OnTrial && runsPods && !t.Hold && len(r.Good.Secrets)+len(a.Secrets) <= wire.MaxSecrets {
		r.Before = r.Good
	}
	if r.Good != nil && r.Good.Key() != t.Key {
		to := cmp.Or(r.Fallback, r.Good) // a release that is still measured is no place to return to
		r.Fallback = nil
		if hasMetricRules && to.Key() != t.Key && len(to.Secrets)+len(r.Good.Secrets)+len(a.Secrets) <= wire.MaxSecrets {
			r.Fallback = to
		}
		previous := *r.Good
		previous.Secrets, r.Previous = nil, &previous
	}
	r.Good, r.Trying, r.Bad, r.Reason, r.Restored, r.StoppedTrade = &a, "", "", "", false, false
	if r.Before == nil {
		r.Since, r.Serving = time.Time{}, nil
	}
	return true
}

// EndWatch trusts the release's health from now on.
func (t Trial) EndWatch() { t.Record.Before, t.Record.Serving = nil, nil }

// EndMeasuring trusts the release's metrics from now on.
func (t Trial) EndMeasuring() { t.Record.Fallback = nil }

// RollBack rejects the release, so that Record.Effective returns an earlier one.
func (t Trial) RollBack(found Finding, reason string) {
	switch r := t.Record; {
	case found == Breached:
		r.Good, r.Before, r.Fallback = r.Fallback, nil, nil
	case t.Stage() == Watched:
		r.Good, r.Before = r.Before, nil
	}
	t.Record.Bad, t.Record.Reason, t.Record.Trying = t.Key, wire.OneLine(reason), ""
}
