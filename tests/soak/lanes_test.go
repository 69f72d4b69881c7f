package main

import (
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/atollhq/atoll/internal/checktest"
)

// fakeTests stands in for a test binary. The name of a test says how it ends.
const fakeTests = `#!/bin/sh
name=$(echo "$*" | sed 's/.*\^\(.*\)\$.*/\1/')
echo "$name" >>../../ran
say() { printf '\026%s\n' "$@"; }
say "=== RUN   $name"
case $name in
TestFails) say "--- FAIL: $name (0.00s)" FAIL; exit 1 ;;
TestCrashes) exit 2 ;;
TestKillsTheConverter) kill -9 $PPID ;;
TestLacksATool) echo "    a_test.go:1: needs nft"; say "--- SKIP: $name (0.00s)" PASS ;;
TestWaitsForTheOther) until grep -q TestTheOther ../../ran; do sleep 0.1; done; say "--- PASS: $name (0.00s)" PASS ;;
*) say "--- PASS: $name (0.00s)" PASS ;;
esac
`

// fakeLanes has the real test2json and summary, and fake tests in tests/site.
type fakeLanes struct {
	lanes
	summary []string
}

func newFakeLanes(t *testing.T) fakeLanes {
	t.Helper()
	l := lanes{executor: executor{binaries: t.TempDir()}, log: io.Discard}
	out, err := exec.Command("go", "build", "-o", l.binaries, "cmd/test2json", "../summary").CombinedOutput()
	if err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	checktest.NoError(t, os.WriteFile(l.binary(unit{dir: "tests/site"}), []byte(fakeTests), 0o755))
	return fakeLanes{l, []string{filepath.Join(l.binaries, "summary"), "-strict"}}
}

// enterEmptyTree forgets which tests have run.
func (f fakeLanes) enterEmptyTree(t *testing.T) {
	t.Helper()
	t.Chdir(t.TempDir())
	checktest.NoError(t, os.MkdirAll("tests/site", 0o755))
	checktest.NoError(t, os.WriteFile("ran", nil, 0o644))
	checktest.NoError(t, os.WriteFile(filepath.Join(f.binaries, "retried"), nil, 0o644))
}

func siteTests(names ...string) []unit {
	var tests []unit
	for _, name := range names {
		tests = append(tests, unit{name: "site/" + name, dir: "tests/site", test: name})
	}
	return tests
}

func content(file string) string { return string(checktest.Must(os.ReadFile(file))) }

func TestTwoLanesRunEachTestOnceAndReportEveryFailure(t *testing.T) {
	f := newFakeLanes(t)
	f.enterEmptyTree(t)
	events := checktest.Must(os.Create("events"))
	defer events.Close()
	f.out = events
	names := []string{"TestWaitsForTheOther", "TestTheOther", "TestFails", "TestCrashes", "TestKillsTheConverter", "TestLast"}
	var both sync.WaitGroup
	for range 2 {
		both.Go(func() {
			if err := f.run(t.Context(), siteTests(names...)); err != nil {
				t.Error(err)
			}
		})
	}
	both.Wait()
	ran := slices.Sorted(strings.FieldsSeq(content("ran")))
	if !slices.Equal(ran, slices.Sorted(slices.Values(names))) {
		t.Errorf("ran %v, want each of %v once", ran, names)
	}

	summary := exec.Command(f.summary[0], "-failed", "failed")
	summary.Stdin = strings.NewReader(content("events"))
	report, err := summary.Output()
	if err == nil || !strings.HasSuffix(string(report), "tests: 3 passed, 3 failed, 0 skipped\n") {
		t.Errorf("got %v, want three passes and three failures:\n%s", err, report)
	}
	if strings.Contains(string(report), "ok    ") {
		t.Errorf("one test has passed for its whole package:\n%s", report)
	}
	failed := slices.Sorted(strings.Lines(strings.ReplaceAll(content("failed"), modulePrefix, "")))
	if want := []string{"tests/site\n", "tests/site TestCrashes\n", "tests/site TestFails\n"}; !slices.Equal(failed, want) {
		t.Errorf("the failures are %q, want %q", failed, want)
	}
}

func TestWhichFailuresAreRetried(t *testing.T) {
	f := newFakeLanes(t)
	const passed, twice = "failed, then passed alone", "failed twice"
	for _, c := range []struct {
		name, events string
		failed       []string // tests of tests/site, or lines of the summary without the module
		outcomes     []string // of the first failed tests
		passes       bool
	}{
		{name: "one", failed: []string{"TestA"}, outcomes: []string{passed}, passes: true},
		{name: "three", failed: []string{"TestA", "TestB", "TestC"}, outcomes: []string{passed, passed, passed}, passes: true},
		{name: "four", failed: []string{"TestA", "TestB", "TestC", "TestD"}},
		{name: "a failure that names nothing"},
		{name: "a second failure ends the retries", failed: []string{"TestFails", "TestA"}, outcomes: []string{twice}},
		{name: "a crash", failed: []string{"TestCrashes"}, outcomes: []string{twice}},
		{name: "a skip", failed: []string{"TestLacksATool"}, outcomes: []string{twice}},
		{name: "histories", failed: []string{"TestHistories"}},
		{name: "power cuts", failed: []string{"TestVolumePowerCuts"}, outcomes: []string{passed}, passes: true},
		{name: "damaged data", failed: []string{"TestVolumePowerCuts"}, events: "data is lost or damaged\n"},
		{name: "a unit test", failed: []string{"fleet/hub TestA"}},
		{name: "a package beside a test", failed: []string{"TestA", "tests/site"}, outcomes: []string{passed}},
	} {
		t.Run(c.name, func(t *testing.T) {
			f.enterEmptyTree(t)
			var failed, retried, report strings.Builder
			for _, line := range c.failed {
				if strings.HasPrefix(line, "Test") {
					line = "tests/site " + line
				}
				fmt.Fprintln(&failed, modulePrefix+line)
			}
			checktest.NoError(t, os.WriteFile("failed", []byte(failed.String()), 0o644))
			checktest.NoError(t, os.WriteFile("events", []byte(c.events), 0o644))
			f.out = &report

			err := f.retry(t.Context(), "failed", "events", f.summary)
			if (c.passes && err != nil) || (!c.passes && !errors.Is(err, errStillFailed)) {
				t.Errorf("got %v, want a pass: %t", err, c.passes)
			}
			if ran := strings.Fields(content("ran")); !slices.Equal(ran, c.failed[:len(c.outcomes)]) {
				t.Errorf("ran %v", ran)
			}
			for i, outcome := range c.outcomes {
				fmt.Fprintf(&retried, "retried: %s of tests/site: %s\n", c.failed[i], outcome)
				if !strings.Contains(content("events"), `"Test":"`+c.failed[i]+`"`) {
					t.Errorf("the events lack the retry of %s", c.failed[i])
				}
			}
			if got := content(filepath.Join(f.binaries, "retried")); got != retried.String() {
				t.Errorf("noted %q, want %q", got, retried.String())
			}
			if strings.Count(report.String(), "tests: ") != len(c.outcomes) {
				t.Errorf("want one summary for each retry:\n%s", report.String())
			}
		})
	}
}
