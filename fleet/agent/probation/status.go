package probation

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/atollhq/atoll/fleet/agent/report"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/internal/prose"
)

// Rejects reports whether a release of an app, or with the empty key its removal, is rolled back or taken back.
func (j *Judge) Rejects(app, key string) bool {
	j.mu.Lock()
	defer j.mu.Unlock()
	undone := j.store.undone(app)
	return len(undone) > 0 && undone[len(undone)-1].To == key
}

// OutInVain reports whether an app is taken back at a site that is still closed.
func (j *Judge) OutInVain(app string) bool {
	j.mu.Lock()
	defer j.mu.Unlock()
	return j.store.probations[app].Tentative && !j.site.open()
}

// heldInVain reports whether a change cannot be taken back, and nothing else has helped.
func (s *state) heldInVain(c *change) bool {
	return c.Progress.Hold && s.Search.unexplained() && !s.suspectOf(c).Fix
}

// Statuses returns what the judge adds to the states of the apps.
func (j *Judge) Statuses() map[string]report.Probation {
	j.mu.Lock()
	defer j.mu.Unlock()
	s, all := j.store, map[string]report.Probation{}
	for app, last := range s.latest() {
		record := s.probation(last)
		p := report.Probation{
			Proof: j.site.last.Times.Proof, Wanted: last.Bundle, Before: bundleOf(record.Before), Since: record.Since, Failure: record.Failure,
			RolledBack: record.RolledBack(), Tentative: record.Tentative, Unexplained: s.Search.unexplained() && !j.site.open(),
			Unproven: slices.ContainsFunc(s.undone(app), func(c *change) bool { return s.suspectOf(c).Standing == unproven }),
			Returned: slices.ContainsFunc(s.chain(app), func(c *change) bool { return s.suspectOf(c).Returns > 0 }),
		}
		if p.Failure == "" && s.heldInVain(last) && !j.site.open() {
			p.Failure = s.Search.Reason
		}
		if p.Failure != "" || !last.Passed || p.Returned || s.Search != nil {
			all[app] = p
		}
	}
	return all
}

// Urgent reports whether the judge waits for the trade checks, which should then run every second. A change that never
// starts, and a search that has found nothing, do not keep that up.
func (j *Judge) Urgent() bool {
	j.mu.Lock()
	defer j.mu.Unlock()
	s, recent := j.store, time.Since(j.changedAt) < j.site.last.Times.Recovery
	if s.Search != nil {
		return recent && !s.Search.Resting
	}
	return slices.ContainsFunc(s.Changes, func(c *change) bool {
		return !c.Passed && s.suspectOf(c).Standing == running && (recent || (c.started && j.site.open()))
	})
}

// Explain adds the state of the search to the verdict that was observed last.
func (j *Judge) Explain() wire.Trade {
	j.mu.Lock()
	defer j.mu.Unlock()
	s, v, trade := j.store, j.site.view(j.site.at), j.site.last.Trade
	// The hub's deadlines pause during a search, and so have to while good pushes wait for their turn.
	if s.Search != nil || (v.stopped && len(s.eligible(v)) > 0) || (v.open && len(s.those(unproven)) > 0) {
		trade.Search = wire.Searching
	}
	if trade.Search == "" || !v.stopped {
		return trade
	}
	if !s.Search.unexplained() {
		trade.Remedy = wire.OneLine(j.progress(v) + "; " + trade.Remedy)
		return trade
	}
	trade.Search = wire.Unexplained
	held := filter(s.Changes, s.heldInVain)
	switch undos := filter(held, func(c *change) bool { return c.Undo }); {
	case len(undos) > 0:
		trade.Remedy = "look for a cause outside the releases first, such as the payment provider or a change by hand; " +
			"the site does not take back the undo or revert of " + appsOf(undos) + ": if that has closed the shop, " +
			"run `atoll fleet rollout resume` on the undone rollout, or push the reverted change again"
	case trade.Cause == "CheckFailed" && len(held) == 0: // whose remedy would advise undoing a recent release
		trade.Remedy = "no release explains the outage: taking recent ones back did not help; read the app's log, " +
			"and check what a sale needs besides, such as the payment provider, devices and the app's data"
	}
	return trade
}

// progress says what a closed site suspects, and what it does or waits for.
func (j *Judge) progress(v view) string {
	s := j.store
	suspected := filter(s.Changes, func(c *change) bool { return slices.Contains(s.eligible(v), s.suspectOf(c)) })
	out := filter(suspected, func(c *change) bool { return slices.Contains(s.undone(c.App), c) })
	starting := filter(s.Changes, func(c *change) bool { return j.apps[c.App].Phase == Starting && j.apps[c.App].Role != Unneeded })
	text := "the site suspects the last change of " + appsOf(suspected) + ", and "
	switch {
	case len(suspected) == 0:
		return "a node or a fault explains the outage better than a release"
	case j.site.last.Disturbed:
		return text + "waits for the running operation to end"
	case v.recovering:
		until := j.site.accidentAt.Add(v.times.Recovery).UTC().Format(time.TimeOnly)
		return text + "waits for pods and volumes after a restart or a fault, until " + until + " UTC at the latest"
	case len(out) > 0 && s.Search != nil:
		return text + "has taken back " + appsOf(out) + "; it goes on searching " + seconds(s.Search.patience(v)) + " after those pods have started"
	case len(starting) > 0:
		return text + "acts once the pods of " + appsOf(starting) + " have started or cannot start, at the latest at their progressDeadline"
	case slices.ContainsFunc(s.eligible(v), func(p *suspect) bool { return s.fresh(p) && !p.Fix }):
		return text + "acts after " + seconds(v.times.Confirm) + " of outage"
	}
	return text + "acts after " + seconds(v.times.Outage) + " of outage"
}

func appsOf(changes []*change) string {
	const mostNamed = 12
	apps := map[string]bool{}
	for _, c := range changes {
		apps[c.App] = true
	}
	return prose.Some(slices.Sorted(maps.Keys(apps)), mostNamed)
}

func seconds(d time.Duration) string { return fmt.Sprintf("%g s", d.Seconds()) }
