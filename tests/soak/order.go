package main

import (
	"cmp"
	"slices"
	"time"
)

func (r row) hasFailed() bool { return r.result == failed || r.result == broken || r.result == flaky }

// after returns the row to record when r follows the row before.
func (r row) after(before row) row {
	switch {
	case r.result == skipped && before.result != "" && before.result != skipped:
		return before // a machine that cannot run the test must not erase what another has found
	case r.result == shortened && before.result == passed && r.commit == before.commit:
		return before
	case r.result == shortened && before.hasFailed() && r.shortenedBy != before.shortenedBy:
		return before // the run may have left out the step that failed
	case !before.hasFailed() || r.commit != before.commit:
	case r.result == passed || r.result == shortened || r.result == flaky || before.result == flaky:
		r.result, r.seed = flaky, before.seed
	default:
		r.result = broken
	}
	return r
}

// order sorts the units by urgency, for a soak of the given commit.
func (t table) order(units []unit, commit string, fresh freshness) []unit {
	rank := func(u unit) int {
		switch r := t[u.name]; {
		case r.result == failed || (r.hasFailed() && r.commit != commit):
			return 0
		case r.hasFailed(): // a third run of the same code would take the start of every slice, and show nothing new
			return 3
		case fresh.stale(r) && !u.repetition:
			return 1
		}
		return 2
	}
	return slices.SortedStableFunc(slices.Values(units), func(a, b unit) int {
		return cmp.Or(cmp.Compare(rank(a), rank(b)), t[a.name].date.Compare(t[b.name].date))
	})
}

// estimate prefers the duration of the last pass to the declared one.
func (t table) estimate(u unit) time.Duration {
	if r := t[u.name]; r.result == passed || (r.result == flaky && r.shortenedBy == "") {
		return r.took
	}
	return u.takes
}
