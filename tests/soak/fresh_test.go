package main

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/atollhq/atoll/internal/checktest"
)

func TestAReleaseMakesPassesStale(t *testing.T) {
	root := t.TempDir()
	day := func(n int) time.Time { return time.Date(2026, 3, n, 12, 0, 0, 0, time.UTC) }
	git := func(at time.Time, args ...string) string {
		cmd := exec.Command("git", append([]string{"-C", root, "-c", "user.name=t", "-c", "user.email=t@example.com"}, args...)...)
		cmd.Env = append(os.Environ(), "GIT_CONFIG_GLOBAL="+os.DevNull, "GIT_COMMITTER_DATE="+at.Format(time.RFC3339))
		return strings.TrimSpace(string(checktest.Must(cmd.Output())))
	}
	commitOn := func(n int) string {
		git(day(n), "commit", "--allow-empty", "-m", "a change")
		return git(day(n), "rev-parse", "HEAD")
	}
	list := func(release string) {
		checktest.NoError(t, os.MkdirAll(filepath.Join(root, "scripts"), 0o755))
		checktest.NoError(t, os.WriteFile(filepath.Join(root, releasesScript), []byte("\t[one]="+release+"\n"), 0o644))
	}
	git(day(1), "init")
	before, release, after := commitOn(2), commitOn(4), commitOn(6)
	list(release)
	fresh := freshness{since: day(1)}
	checktest.NoError(t, fresh.readReleases(root))
	if fresh.String() != "the release "+release[:8] {
		t.Errorf("passes count since %s", fresh)
	}
	for _, c := range []struct {
		name, commit string
		day          int
		stale        bool
	}{
		{"an earlier commit, run later", before[:8], 7, true},
		{"an earlier commit with edits", before[:8] + "+0a1b2c", 7, true},
		{"the release itself", release[:9], 7, true},
		{"a later commit", after[:8], 7, false},
		{"a rebased commit before the release", "00000000", 3, true},
		{"a rebased commit after the release", "00000000", 5, false},
	} {
		if got := fresh.stale(row{result: passed, commit: c.commit, date: day(c.day)}); got != c.stale {
			t.Errorf("%s: stale is %t", c.name, got)
		}
	}

	later := freshness{since: day(8)}
	checktest.NoError(t, later.readReleases(root))
	if !later.stale(row{result: passed, commit: after[:8], date: day(7)}) || later.String() != "2026-03-08" {
		t.Errorf("the release has replaced a later date: %s", later)
	}

	list(strings.Repeat("1", 40))
	err := new(freshness).readReleases(root)
	if !errors.Is(err, errNoHistory) {
		t.Errorf("a missing release gave %v", err)
	}
}

func TestTheListOfReleasesCanBeRead(t *testing.T) {
	err := new(freshness).readReleases("../..")
	if err != nil && !errors.Is(err, errNoHistory) { // a source archive has the list alone
		t.Error(err)
	}
}
