package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"time"
)

// soak is one slice of the soak. Several may run in one checkout, and then share the units.
type soak struct {
	root, commit string
	all, chosen  []unit
	fresh        freshness
	limit        time.Duration // zero for none
	began        time.Time
	out          io.Writer
	execute      func(ctx context.Context, u unit, seed uint32) (row, error)
}

// run runs each chosen unit that fits the time, and a failed one a second time.
func (s *soak) run(ctx context.Context) error {
	initial, err := readTable(s.file())
	if err != nil {
		return err
	}
	s.began = time.Now()
	fmt.Fprintf(s.out, "soak: %d units are selected; Ctrl-C ends the running one\n", len(s.chosen))
	counts := map[result]int{}
	for _, u := range initial.order(s.chosen, s.commit, s.fresh) {
		outcome, err := s.runUnit(ctx, u, initial[u.name])
		if err != nil {
			return err
		}
		counts[outcome]++
	}
	bad, left := counts[failed]+counts[broken], counts[""]
	fmt.Fprintf(s.out, "soak: %d passed, %d shortened, %d failed, %d flaky, %d skipped, %d not run\n",
		counts[passed], counts[shortened], bad, counts[flaky], counts[skipped], left)
	switch {
	case ctx.Err() != nil:
		return errors.New("interrupted; the finished units are recorded\nTry:   the same command, which begins with the others")
	case bad+counts[flaky] > 0:
		return errors.New("some units have failed on this code\nTry:   their logs in " + logDir + "; a pass counts after a change")
	case left == len(s.chosen) && s.limit == 0:
		return errors.New("another soak in this checkout has taken these units\nTry:   scripts/soak status")
	case left == len(s.chosen):
		return fmt.Errorf("no free unit fits %s\nTry:   a longer time, such as FOR=40m", s.limit)
	case counts[passed]+counts[shortened] == 0:
		return errors.New("every unit was skipped\nTry:   the reasons above")
	}
	return nil
}

// runUnit returns no result when the unit did not run to its end.
func (s *soak) runUnit(ctx context.Context, u unit, before row) (outcome result, err error) {
	held, err := s.lock(u.name, syscall.LOCK_NB)
	if errors.Is(err, syscall.EWOULDBLOCK) {
		return "", nil
	} else if err != nil {
		return "", err
	}
	defer held.Close()
	rows, err := readTable(s.file())
	if err != nil || !rows[u.name].date.Equal(before.date) { // another soak has run the unit meanwhile
		return "", err
	}
	seed, takes := rand.Uint32(), rows.estimate(u)
	if before.hasFailed() {
		seed = before.seed
	}
	for (outcome == "" || outcome == failed) && ctx.Err() == nil && (s.limit == 0 || time.Since(s.began)+takes <= s.limit) {
		fmt.Fprintf(s.out, "%s start   %s, about %s\n", time.Now().Format(time.TimeOnly), u.name, takes)
		r, err := s.execute(ctx, u, seed)
		if ctx.Err() != nil {
			break
		} else if err != nil {
			return "", err
		}
		r.commit, r.date, r.shortenedBy = s.commit, time.Now(), u.shortenedBy(os.Getenv)
		if r.result == passed && r.shortenedBy != "" {
			r.result = shortened
		}
		outcome = r.result
		if next := r.after(before); next != before {
			before, outcome = next, next.result
		}
		fmt.Fprintf(s.out, "%s %-7s %s (%s)\n", r.date.Format(time.TimeOnly), outcome, u.name, r.took.Round(time.Second))
		if err := s.record(u.name, before); err != nil {
			return "", err
		}
	}
	return outcome, nil
}

func (s *soak) file() string { return filepath.Join(s.root, tableFile) }

func (s *soak) record(name string, r row) error {
	held, err := s.lock("table", 0)
	if err != nil {
		return err
	}
	defer held.Close()
	rows, err := readTable(s.file())
	if err != nil {
		return err
	}
	rows[name] = r
	return rows.write(s.file(), s.all)
}

func (s *soak) lock(name string, flags int) (*os.File, error) {
	return lockFile(filepath.Join(s.root, "out/soak/locks", fileName(name)), flags)
}

func lockFile(file string, flags int) (*os.File, error) {
	f, err := create(file)
	if err != nil {
		return nil, err
	}
	if err := syscall.Flock(int(f.Fd()), syscall.LOCK_EX|flags); err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return f, nil
}

func fileName(unit string) string { return strings.NewReplacer("/", "-", ":", "-").Replace(unit) }

func create(file string) (*os.File, error) {
	if err := os.MkdirAll(filepath.Dir(file), 0o755); err != nil {
		return nil, err
	}
	return os.Create(file)
}
