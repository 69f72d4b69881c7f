package main

import (
	"slices"
	"strings"

	"github.com/atollhq/atoll/tests/lab/tier"
)

const recapLines = 20

// recap repeats the last lines before a test's diagnostics. The reason for the failure is among them, and would
// otherwise be lost in the middle of a log that CI shortens.
func recap(output []string) string {
	end := slices.IndexFunc(output, func(line string) bool { return strings.HasSuffix(line, tier.Diagnostics+"\n") })
	if end < 0 {
		return ""
	}
	return "    the test's last lines before its diagnostics:\n" + strings.Join(output[max(0, end-recapLines):end], "")
}
