package suite_test

import (
	"slices"
	"testing"

	"github.com/atollhq/atoll/tests/conformance/suite"
)

func TestSlicesAddUpWithoutRetries(t *testing.T) {
	const timeout = "A suite timeout occurred"
	all := []suite.Test{"passes", "fails", "hangs", "interrupted", "in a later batch"}
	batch := suite.Results{
		"passes":      {Outcome: suite.Passed},
		"fails":       {Outcome: suite.Failed, Why: "no pod"},
		"hangs":       {Outcome: suite.Failed, Why: timeout, Seconds: 900},
		"interrupted": {Outcome: suite.Failed, Why: timeout, Seconds: 30},
	}
	batch.Postpone()
	results := suite.Results{}
	results.Add(batch)
	results.Expect(all)
	if got := results.Pending(all); !slices.Equal(got, all[3:]) {
		t.Errorf("the next slice runs %q, want %q", got, all[3:])
	}
	if results.Count(suite.Passed) != 1 || results.Count(suite.Failed) != 2 || results.Count(suite.NotRun) != 2 {
		t.Errorf("want 1 passed, 2 failed and 2 not run: %v", results)
	}
}
