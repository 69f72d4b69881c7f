package main

import (
	"io"
	"testing"
)

func TestStrictFailsForMissingPrerequisitesOnly(t *testing.T) {
	for why, fails := range map[string]bool{
		"needs root to mount a disk of its own":                                  true,
		"needs PostgreSQL's server: apt-get install postgresql":                  true,
		"chromium is missing: scripts/deps browser":                              true,
		"no payload: run `make build` first":                                     true,
		"cannot make a network namespace: operation not permitted":               true,
		"takes two minutes; set ATOLL_SOAK to run it":                            false,
		"needs MariaDB's server: apt-get install mariadb-server-core":            false,
		"needs root and such control groups":                                     false,
		"this kernel has no IPv6":                                                false,
		"no virtual machine here: find qemu: executable file not found in $PATH": false,
	} {
		for _, strict := range []bool{false, true} {
			count := tally{strict: strict, output: map[string][]string{}}
			for _, e := range []event{
				{Action: "output", Output: "    a_test.go:1: an earlier message, which needs no attention and names ATOLL_SOAK\n"},
				{Action: "output", Output: "    a_test.go:2: " + why + "\n"},
				{Action: "output", Output: "--- SKIP: TestA (0.00s)\n"},
				{Action: "skip"},
			} {
				e.Package, e.Test = "p", "TestA"
				count.add(e, io.Discard)
			}
			if failed := count.failed == 1; failed != (strict && fails) || count.failed+count.skipped != 1 {
				t.Errorf("%q, strict %t: %d failed, %d skipped", why, strict, count.failed, count.skipped)
			}
		}
	}
}
