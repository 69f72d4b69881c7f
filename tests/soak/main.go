// Command soak runs the long tests in slices, and keeps the latest result of each in status.tsv. Call it through
// scripts/soak, which has the usage. It also runs and retries the tests of a tier for scripts/test: see forTiers.
package main

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"os/signal"
	"slices"
	"strings"
	"syscall"
	"time"
)

// freshFor is how long a pass counts, unless SINCE names a date.
const freshFor = 14 * 24 * time.Hour

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM, syscall.SIGHUP)
	err := dispatch(ctx, os.Args[1:])
	stop()
	if err == nil {
		return
	}
	if !errors.Is(err, errStillFailed) {
		fmt.Fprintln(os.Stderr, "Error:", err)
	}
	os.Exit(1)
}

func dispatch(ctx context.Context, words []string) error {
	if len(words) > 0 && words[0] == "tiers" {
		return forTiers(ctx, words[1:])
	}
	var verb string
	if len(words) > 0 && (words[0] == "status" || words[0] == "list") {
		verb, words = words[0], words[1:]
	}
	if verb == "list" {
		return list(os.Stdout, words)
	}
	s, err := newSoak(words)
	if err != nil {
		return err
	}
	if verb == "status" {
		return s.status()
	}
	if err := command(ctx, os.Stderr, stepsScript, "prepare").Run(); err != nil {
		return fmt.Errorf("build atoll: %w", cmp.Or(context.Cause(ctx), err))
	}
	binaries, err := os.MkdirTemp("", "atoll-soak-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(binaries)
	s.execute = executor{out: s.out, binaries: binaries}.execute
	return s.run(ctx)
}

// forTiers has the commands of scripts/test. DIR is an absolute path for the binaries of one run.
//
//	soak tiers link DIR TIER...
//	soak tiers lane DIR TIER...
//	soak tiers retry DIR FAILED EVENTS SUMMARY...
func forTiers(ctx context.Context, words []string) error {
	usage := errors.New("soak tiers is a part of scripts/test\nTry:   scripts/test smoke")
	if len(words) < 3 {
		return usage
	}
	verb, args := words[0], words[2:]
	l := lanes{executor: executor{out: os.Stdout, binaries: words[1]}, log: os.Stderr}
	if verb == "retry" && len(args) >= 3 {
		return l.retry(ctx, args[0], args[1], args[2:])
	}
	if verb != "link" && verb != "lane" {
		return usage
	}
	tests, err := longestFirst(args)
	if err != nil {
		return err
	}
	if verb == "link" {
		return l.linkAll(ctx, tests)
	}
	return l.run(ctx, tests)
}

func newSoak(words []string) (s *soak, err error) {
	s = &soak{root: ".", commit: commit(), fresh: freshness{since: time.Now().Add(-freshFor)}, out: os.Stdout}
	if text := os.Getenv("FOR"); text != "" {
		if s.limit, err = time.ParseDuration(text); err != nil || s.limit <= 0 {
			return nil, fmt.Errorf("FOR=%s is no positive duration\nTry:   FOR=60m or FOR=2h", text)
		}
	}
	if text := os.Getenv("SINCE"); text != "" {
		if s.fresh.since, err = time.Parse(time.DateOnly, text); err != nil {
			return nil, fmt.Errorf("SINCE=%s is no date\nTry:   SINCE=%s", text, time.Now().Format(time.DateOnly))
		}
	}
	switch err := s.fresh.readReleases(s.root); {
	case errors.Is(err, errNoHistory):
		fmt.Fprintf(os.Stderr, "Warning: only their age makes passes stale: %v\nTry:     a full clone\n", err)
	case err != nil:
		return nil, err
	}
	if s.all, err = allUnits(os.DirFS(s.root)); err != nil {
		return nil, err
	}
	s.chosen, err = named(s.all, words)
	return s, err
}

// longestFirst returns the named system tests. In this order, lanes that take the next test end at about one time.
func longestFirst(words []string) ([]unit, error) {
	tests, err := declaredTests(os.DirFS("."))
	if err != nil {
		return nil, err
	}
	tests, err = named(tests, words)
	slices.SortStableFunc(tests, func(a, b unit) int { return cmp.Compare(b.takes, a.takes) })
	return tests, err
}

func list(out io.Writer, words []string) error {
	tests, err := longestFirst(words)
	if err != nil {
		return err
	}
	for _, u := range tests {
		fmt.Fprintln(out, strings.Join(append([]string{u.dir, u.test, u.tier, u.takes.String()}, u.needs...), " "))
	}
	return nil
}

// commit names the code under test: the last commit that changed more than the results, and a hash of any edits.
func commit() string {
	git := func(args ...string) string {
		args = slices.Concat([]string{"-c", "safe.directory=*"}, args, []string{"--", ".", ":!" + tableFile})
		out, _ := exec.Command("git", args...).Output() // a source archive has no commit
		return strings.TrimSpace(string(out))
	}
	name := git("log", "-1", "--format=%h", "--abbrev=8")
	if name == "" {
		// Nothing tells whether the code has changed, so only the runs of one slice count as the same code.
		return fmt.Sprint("archive-", time.Now().Unix())
	}
	edits := git("diff", "HEAD")
	for file := range strings.SplitSeq(git("ls-files", "-z", "--others", "--exclude-standard"), "\x00") {
		if content, err := os.ReadFile(file); err == nil && strings.HasSuffix(file, ".go") {
			edits += string(content)
		}
	}
	if edits != "" {
		name += fmt.Sprintf("+%.3x", sha256.Sum256([]byte(edits)))
	}
	return name
}
