package lean

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"slices"
	"strconv"
	"time"

	"golang.org/x/sys/unix"

	"github.com/atollhq/atoll/internal/run"
)

// A node that does nothing still wakes a thousand times a second, for the timers of Kubernetes' controllers: the gauges of 120 work queues
// twice a second each, the caches of 60 kinds, loops of 100 ms in kubelet and controllers. The kernel may put off timers and wake once for
// many, by as much as a thread's timer slack says.
const (
	// idleSlack is how late a timer may be while the process does nearly nothing. Raft's clock ticks every 100 ms, kubelet and controllers
	// look every 100 ms and more: none of them misses it.
	idleSlack = 20 * time.Millisecond
	// busySlack is the kernel's default. Go's scheduler sleeps for a few microseconds when threads compete for work, which must not become
	// milliseconds.
	busySlack = 50 * time.Microsecond

	slackEvery   = time.Second
	slackRefresh = 10 // rounds
	// Shares of one core: below the first for idleLooks looks a process is idle, above the second it is busy.
	idleShare, busyShare = 0.15, 0.25
	idleLooks            = 5
)

// NewSlack returns the component that lets timers wait for each other while this process is idle. It needs nothing and is ready at once.
func NewSlack(log *slog.Logger) run.Component { return newSlack(log, cpuTime) }

func newSlack(log *slog.Logger, cpuTime func() time.Duration) run.Component {
	return run.Func("timer-slack", func(ctx context.Context, ready func()) error {
		ready()
		letWait(ctx, log, cpuTime)
		// Whoever is started from now on, such as containers' runtime, gets what the kernel gives everybody.
		if err := TightTimers(); err != nil {
			log.Debug("timers stay late", "err", err)
		}
		return nil
	})
}

// letWait follows what the process does until ctx ends. A container may not be allowed to set its timers, and files may run out for a
// moment: a node works as well with timers that keep their times.
func letWait(ctx context.Context, log *slog.Logger, cpuTime func() time.Duration) {
	tick := time.NewTicker(slackEvery)
	defer tick.Stop()
	var s slack
	used, at := cpuTime(), time.Now()
	said := false
	var set time.Duration
	rounds := 0
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
		now, cpu := time.Now(), cpuTime()
		want := s.look(float64(cpu-used) / float64(now.Sub(at)))
		used, at = cpu, now
		// Reading every thread's setting is too costly for each round, but threads come and go.
		rounds++
		if want == set && rounds%slackRefresh != 0 {
			continue
		}
		set = want
		if err := setSlack(want); err != nil && !said {
			log.Debug("timers keep their times", "err", err)
			said = true
		}
	}
}

// slack decides.
type slack struct {
	idle  bool
	looks int // in a row that were below idleShare
}

// look takes what the process used of one core since the last look, and returns how late timers may be.
func (s *slack) look(share float64) time.Duration {
	switch {
	case share > busyShare:
		s.idle, s.looks = false, 0
	case share >= idleShare:
		s.looks = 0
	default:
		if s.looks++; s.looks >= idleLooks {
			s.idle = true
		}
	}
	if s.idle {
		return idleSlack
	}
	return busySlack
}

// cpuTime is what this process has used.
func cpuTime() time.Duration {
	var u unix.Rusage
	if err := unix.Getrusage(unix.RUSAGE_SELF, &u); err != nil {
		return 0
	}
	return time.Duration(u.Utime.Nano() + u.Stime.Nano())
}

// TightTimers gives all threads of this process the kernel's default, which they hand on to what they start. A process that was started by
// an idle one has that one's slack, and so would its children.
func TightTimers() error { return setSlack(busySlack) }

// setSlack tells the kernel how late timers of this process's threads may be.
func setSlack(d time.Duration) error {
	threads, err := threads()
	if err != nil {
		return err
	}
	for i, id := range threads {
		// The second thread of a Go program is its monitor, which takes processors from threads that are in long system calls: it must be
		// on time.
		if i == 1 && d > busySlack {
			continue
		}
		if err := write(id, d); err != nil && !errors.Is(err, fs.ErrNotExist) && !errors.Is(err, unix.ESRCH) {
			return fmt.Errorf("set the timer slack of thread %d: %w", id, err)
		}
	}
	return nil
}

func write(thread int, d time.Duration) error {
	path := "/proc/" + strconv.Itoa(thread) + "/timerslack_ns"
	if now, err := os.ReadFile(path); err != nil || string(now) == strconv.Itoa(int(d))+"\n" {
		return err
	}
	return os.WriteFile(path, []byte(strconv.Itoa(int(d))), 0)
}

// threads lists this process's threads, oldest first.
func threads() ([]int, error) {
	entries, err := os.ReadDir("/proc/self/task")
	if err != nil {
		return nil, err
	}
	var out []int
	for _, e := range entries {
		id, err := strconv.Atoi(e.Name())
		if err != nil {
			return nil, fmt.Errorf("read the threads of this process: %w", err)
		}
		out = append(out, id)
	}
	slices.Sort(out)
	return out, nil
}
