package main

import (
	"strings"
	"testing"

	"github.com/atollhq/atoll/tests/lab/tier"
)

func TestTheReasonOfAFailureFollowsItsDiagnostics(t *testing.T) {
	count := tally{output: map[string][]string{}}
	var out strings.Builder
	for _, line := range []string{"a_test.go:1: a sale is lost", "a_test.go:2: " + tier.Diagnostics, "a_test.go:3: a long log"} {
		count.add(event{Action: "output", Package: "p", Test: "A", Output: line + "\n"}, &out)
	}
	count.add(event{Action: "fail", Package: "p", Test: "A"}, &out)
	if !strings.HasSuffix(out.String(), "diagnostics:\na_test.go:1: a sale is lost\n") {
		t.Errorf("the report ends otherwise:\n%s", out.String())
	}
}
