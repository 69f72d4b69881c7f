package main

import (
	"fmt"
	"io"
	"regexp"
	"slices"
	"strings"
)

var (
	// missing matches how a skip message says that the machine lacks something.
	missing = regexp.MustCompile(`(?i)\bneeds?\b|\bmissing\b|not installed|not found|\bcannot\b|does not work|scripts/(deps|build)|make (build|dist)`)
	// optional matches the skips that are right in CI too.
	optional = regexp.MustCompile(strings.Join([]string{
		`\bATOLL_[A-Z]`,                                 // runs only on request, such as with ATOLL_SOAK
		`MariaDB|SeaweedFS|no virtual machine`,          // only scripts/soak installs these
		`control group|needs version 2|IPv6|SCTP|amd64`, // no script can install another kernel or processor
	}, "|"))
	// logged matches the first line of a message from t.Log or t.Skip.
	logged = regexp.MustCompile(`^\S+\.go:\d+:`)
)

// skip counts a skipped test, as failed if t is strict and a prerequisite is missing.
func (t *tally) skip(e event, why string, w io.Writer) {
	if !t.strict || !missing.MatchString(why) || optional.MatchString(why) {
		t.skipped++
		fmt.Fprintf(w, "skipped: %s %s: %s\n", e.Package, e.Test, why)
		return
	}
	t.failed++
	t.again = append(t.again, e.Package+"\n") // without the test's name, because a retry cannot help
	fmt.Fprintf(w, "--- FAIL: %s %s: a prerequisite is missing: %s\n", e.Package, e.Test, why)
}

// reason returns the first line of a skipped test's last message, which is the argument of t.Skip.
func reason(output []string) string {
	for _, line := range slices.Backward(output) {
		if line = strings.TrimSpace(line); logged.MatchString(line) {
			return line
		}
	}
	return "no reason given"
}
