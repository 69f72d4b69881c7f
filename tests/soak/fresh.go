package main

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"time"
)

const (
	releasesScript = "scripts/released"
	// commitDigits is the shortest name of a commit in the table.
	commitDigits = 8
)

var (
	listedRelease = regexp.MustCompile(`(?m)^\s*\[\w+\]=([0-9a-f]{40})$`)
	errNoHistory  = errors.New("this checkout lacks the commits of the releases")
)

// freshness decides which passes still count.
type freshness struct {
	since    time.Time       // older passes are stale
	release  string          // the last release, if its date has replaced an earlier since
	released map[string]bool // the commits that are part of a release
}

func (f freshness) stale(r row) bool {
	return r.result != passed || r.date.Before(f.since) || f.released[shortCommit(r.commit)]
}

// String completes the words "have passed since".
func (f freshness) String() string {
	if f.release != "" {
		return "the release " + f.release
	}
	return f.since.Format(time.DateOnly)
}

// readReleases makes the passes stale that a release has followed. The date of the last release covers passes on
// commits that no release contains, such as those that a rebase has replaced.
func (f *freshness) readReleases(root string) error {
	script, err := os.ReadFile(filepath.Join(root, releasesScript))
	if err != nil {
		return err
	}
	args := []string{"-c", "safe.directory=*", "-C", root, "log", "--format=%H %cI"}
	releases := listedRelease.FindAllSubmatch(script, -1)
	if len(releases) == 0 {
		return fmt.Errorf("%s lists no release\nTry:   one line of the form [NAME]=COMMIT for each", releasesScript)
	}
	for _, release := range releases {
		args = append(args, string(release[1]))
	}
	out, err := exec.Command("git", append(args, "--")...).Output()
	if err != nil {
		return fmt.Errorf("%w: git log: %w", errNoHistory, err)
	}
	f.released = map[string]bool{}
	for line := range strings.Lines(string(out)) {
		commit, date, _ := strings.Cut(strings.TrimSpace(line), " ")
		committed, err := time.Parse(time.RFC3339, date)
		if err != nil {
			return fmt.Errorf("read the date of commit %s: %w", commit, err)
		}
		f.released[shortCommit(commit)] = true
		if committed.After(f.since) {
			f.since, f.release = committed, shortCommit(commit)
		}
	}
	return nil
}

// shortCommit also drops the mark of uncommitted edits.
func shortCommit(name string) string { return name[:min(len(name), commitDigits)] }
