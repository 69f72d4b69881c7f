package suite

import (
	"slices"
	"strings"
	"time"
)

// hung is longer than any test waits on purpose. Without this bound, a test that never ends would use up every slice.
const hung = 10 * time.Minute

// Pending returns the tests of the list that have no outcome yet. Failed tests are left out, so that slices add up to
// one run without retries.
func (r Results) Pending(tests []Test) []Test {
	return slices.DeleteFunc(slices.Clone(tests), func(t Test) bool {
		result, known := r[t]
		return known && result.Outcome != NotRun
	})
}

// Expect records the tests without a result as not run, so that the totals of an unfinished run show what is missing.
func (r Results) Expect(tests []Test) {
	for _, t := range r.Pending(tests) {
		r[t] = Result{Outcome: NotRun}
	}
}

// Postpone leaves the tests that the batch's time limit interrupted to the next slice.
func (r Results) Postpone() {
	for t, result := range r {
		if strings.HasPrefix(result.Why, "A suite timeout occurred") && result.Seconds < hung.Seconds() {
			r[t] = Result{Outcome: NotRun}
		}
	}
}
