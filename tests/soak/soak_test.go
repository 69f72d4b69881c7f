package main

import (
	"context"
	"errors"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/atollhq/atoll/internal/checktest"
)

// scripted is a soak whose units take their declared time, and pass unless results says otherwise.
type scripted struct {
	soak
	results map[string][]result
	ran     []string
	seeds   []uint32
}

func newScripted(t *testing.T, names ...string) *scripted {
	s := &scripted{soak: soak{root: t.TempDir(), commit: "new", out: io.Discard}}
	s.fresh.since = time.Now().Add(-freshFor)
	checktest.NoError(t, os.MkdirAll(filepath.Dir(s.file()), 0o755))
	for _, name := range names {
		s.all = append(s.all, unit{name: name, takes: 10 * time.Minute, repetition: name == "repetition"})
	}
	s.chosen = s.all
	s.execute = func(_ context.Context, u unit, seed uint32) (row, error) {
		s.ran, s.seeds = append(s.ran, u.name), append(s.seeds, seed)
		time.Sleep(u.takes)
		r := row{result: passed, took: u.takes, seed: seed}
		if next := s.results[u.name]; len(next) > 0 {
			r.result, s.results[u.name] = next[0], next[1:]
		}
		return r, nil
	}
	return s
}

func (s *scripted) want(t *testing.T, ran string, results ...result) {
	t.Helper()
	if got := strings.Join(s.ran, " "); got != ran {
		t.Errorf("ran %q, want %q", got, ran)
	}
	s.ran = nil
	rows := checktest.Must(readTable(s.file()))
	for i, want := range results {
		if name := s.all[i].name; rows[name].result != want {
			t.Errorf("%s is %q, want %q", name, rows[name].result, want)
		}
	}
}

func TestOrder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newScripted(t, "unchanged", "fresh", "repetition", "skipped", "old", "older", "never", "changed")
		ago := func(days int) time.Time { return time.Now().AddDate(0, 0, -days) }
		checktest.NoError(t, table{
			"unchanged": {result: broken, commit: "new", date: ago(1)},
			"changed":   {result: broken, commit: "old", date: ago(1)},
			"fresh":     {result: passed, commit: "old", date: ago(2)},
			"skipped":   {result: skipped, commit: "old", date: ago(1)},
			"old":       {result: passed, commit: "old", date: ago(20)},
			"older":     {result: passed, commit: "old", date: ago(30)},
		}.write(s.file(), s.all))
		if s.run(t.Context()) == nil {
			t.Error("a flaky unit did not fail the soak")
		}
		s.want(t, "changed never older old skipped repetition fresh unchanged", flaky)
	})
}

func TestRetry(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newScripted(t, "a", "b", "c")
		s.results = map[string][]result{"a": {failed}, "b": {failed, failed, skipped}, "c": {skipped}}
		if s.run(t.Context()) == nil || s.seeds[0] != s.seeds[1] {
			t.Errorf("the soak passed, or retried with another seed: %v", s.seeds)
		}
		s.want(t, "a a b b c", flaky, broken, skipped)
		s.commit = "fixed"
		checktest.NoError(t, s.run(t.Context()))
		s.want(t, "a b c", passed, broken, passed)
		s.results["a"] = []result{skipped}
		checktest.NoError(t, s.run(t.Context()))
		s.want(t, "b a c", passed, passed, passed)
	})
}

func TestStartsOnlyWhatFits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newScripted(t, "a", "b", "c")
		s.all[2].takes, s.limit = time.Minute, 15*time.Minute
		checktest.NoError(t, s.run(t.Context()))
		s.want(t, "a c", passed, "", passed)
		if s.limit = time.Second; s.run(t.Context()) == nil {
			t.Error("a soak that ran nothing has passed")
		}
	})
}

func TestContinuesAfterAnInterruption(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newScripted(t, "a", "b", "c")
		s.results = map[string][]result{"b": {failed}} // as a killed process looks
		ctx, cancel := context.WithTimeout(t.Context(), 15*time.Minute)
		defer cancel()
		if s.run(ctx) == nil {
			t.Error("an interrupted soak has passed")
		}
		s.want(t, "a b", passed, "", "")
		checktest.NoError(t, s.run(t.Context()))
		s.want(t, "b c a", passed, passed, passed)
	})
}

func TestTwoSoaksShareTheUnits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		first, second := newScripted(t, "a", "b", "c", "d"), newScripted(t, "a", "b", "c", "d")
		second.root = first.root
		ended := make(chan error)
		go func() { ended <- first.run(t.Context()) }()
		time.Sleep(time.Minute)
		checktest.NoError(t, errors.Join(second.run(t.Context()), <-ended))
		first.want(t, "a c", slices.Repeat([]result{passed}, 4)...)
		second.want(t, "b d")
	})
}

func TestTableKeepsTheLatestOfAMerge(t *testing.T) {
	s := newScripted(t, "a")
	const latest = "a\tfailed\tnew\t2026-01-02T00:00:00Z\t5\t7\t0\n"
	text := latest + "a\tpassed\told\t2026-01-01T00:00:00Z\t5\t7\t0\r\ngone" + latest
	checktest.NoError(t, os.WriteFile(s.file(), []byte(text), 0o644))
	checktest.NoError(t, checktest.Must(readTable(s.file())).write(s.file(), s.all))
	if got := string(checktest.Must(os.ReadFile(s.file()))); got != tableHeader+"\n"+latest {
		t.Errorf("the table is:\n%s", got)
	}
	checktest.NoError(t, os.WriteFile(s.file(), []byte("a\tpassed\tnew\t2026-01-03T00:00:00Z\t5\t8\t0\n"+latest), 0o644))
	if r := checktest.Must(readTable(s.file()))["a"]; r.result != flaky || r.seed != 7 {
		t.Errorf("another machine's pass hides the failure of the same code: %s, seed %d", r, r.seed)
	}
	checktest.NoError(t, os.WriteFile(s.file(), []byte(latest+"<<<<<<< HEAD\n"), 0o644))
	if err := s.run(t.Context()); err == nil || !strings.Contains(err.Error(), "status.tsv:2") {
		t.Errorf("a damaged line gave %v", err)
	}
}

func TestASkipIsNoPass(t *testing.T) {
	const pass, passStep, skipStep = "--- PASS: TestA (1s)\n", "    --- PASS: TestA/x (1s)\n", "    --- SKIP: TestA/y (0s)\n"
	test := unit{test: "TestA"}
	for _, c := range []struct {
		u      unit
		output string
		ended  error
		want   result
	}{
		{test, pass, nil, passed},
		{test, pass + passStep + skipStep, nil, passed},
		{test, pass + skipStep, nil, skipped},
		{test, pass, errors.New("exit status 1"), failed},
		{test, "--- SKIP: TestA (0s)\nPASS\n", nil, skipped},
		{test, "skipped: TestMain needs root\n", nil, skipped},
		{unit{test: "TestA", only: "renamed"}, pass, nil, skipped},
		{unit{}, "ok  pkg 1s [no tests to run]\n", nil, skipped},
		{unit{}, "testing: warning: no fuzz tests to fuzz\nPASS\n", nil, skipped},
		{unit{}, "ok  pkg 1s\n", nil, passed},
	} {
		if got, _ := judge(c.u, c.output, c.ended); got != c.want {
			t.Errorf("%q: %s, want %s", c.output, got, c.want)
		}
	}
}
