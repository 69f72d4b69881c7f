package probation

import (
	"slices"

	"github.com/atollhq/atoll/fleet/agent/internal/report"
	"github.com/atollhq/atoll/fleet/api/wire"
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
			Wanted: last.Bundle, Before: bundleOf(record.Before), Since: record.Since, Failure: record.Failure,
			RolledBack: record.RolledBack(), Tentative: record.Tentative, Unexplained: s.Search.unexplained() && !j.site.open(),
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

// Explain adds the state of the search to the verdict that was observed last.
func (j *Judge) Explain() wire.Trade {
	j.mu.Lock()
	defer j.mu.Unlock()
	s, v, trade := j.store, j.site.view(j.site.at), j.site.last.Trade
	if s.Search != nil || (v.stopped && len(s.eligible(v)) > 0) {
		trade.Search = wire.Searching
	}
	if !s.Search.unexplained() || !v.stopped {
		return trade
	}
	trade.Search = wire.Unexplained
	if trade.Cause == "CheckFailed" && !slices.ContainsFunc(s.Changes, s.heldInVain) { // whose usual remedy is an undo
		trade.Remedy = "no release explains the outage: taking recent ones back did not help; read the app's log, " +
			"and check what a sale needs besides, such as the payment provider, devices and the app's data"
	}
	return trade
}
