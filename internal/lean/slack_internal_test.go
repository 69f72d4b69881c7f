package lean

import (
	"bufio"
	"context"
	"io"
	"log/slog"
	"os"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/atollhq/atoll/internal/needtest"
)

func TestLook(t *testing.T) {
	var s slack
	for i, step := range []struct {
		share float64
		idle  bool
	}{
		{0.05, false}, {0.05, false}, {0.2, false}, // not idle for long enough
		{0.05, false}, {0.05, false}, {0.05, false}, {0.05, false}, {0.05, true},
		{0.2, true}, {0.24, true}, // between both it stays as it is
		{0.9, false}, {0.05, false},
	} {
		if idle := s.look(step.share) == idleSlack; idle != step.idle {
			t.Fatalf("look %d: idle %t, want %t", i, idle, step.idle)
		}
	}
}

// slacks returns the slack of each thread, oldest first.
func slacks(t *testing.T) []time.Duration {
	t.Helper()
	ids, err := threads()
	if err != nil {
		t.Fatal(err)
	}
	var out []time.Duration
	for _, id := range ids {
		text, err := os.ReadFile("/proc/" + strconv.Itoa(id) + "/timerslack_ns")
		if err != nil {
			continue // it ended
		}
		ns, err := strconv.Atoi(strings.TrimSpace(string(text)))
		if err != nil {
			t.Fatal(err)
		}
		out = append(out, time.Duration(ns))
	}
	return out
}

func await(t *testing.T, what string, is func() bool) {
	t.Helper()
	for end := time.Now().Add(time.Minute); !is(); time.Sleep(100 * time.Millisecond) {
		if time.Now().After(end) {
			t.Fatalf("%s: slacks are %v", what, slacks(t))
		}
	}
}

func TestCPUTimeCountsWork(t *testing.T) {
	before := cpuTime()
	for end := time.Now().Add(time.Minute); cpuTime()-before < 10*time.Millisecond; {
		if time.Now().After(end) {
			t.Fatal("a busy loop used no CPU time")
		}
	}
}

// The monitor of Go's scheduler keeps its times; all others may wait while the process is idle, not while it works, and not at the end.
func TestSlackFollowsWhatTheProcessDoes(t *testing.T) {
	needtest.Priorities(t)
	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan error, 1)
	// Work is simulated, because on a loaded machine even a busy loop gets less than busyShare of a core.
	var working atomic.Bool
	var simulated time.Duration
	used := func() time.Duration {
		if working.Load() {
			simulated += time.Minute
		}
		return cpuTime() + simulated
	}
	go func() { ended <- newSlack(slog.New(slog.DiscardHandler), used).Run(ctx, func() {}) }()
	await(t, "idle", func() bool { s := slacks(t); return s[0] == idleSlack && s[1] == busySlack && s[len(s)-1] == idleSlack })
	working.Store(true)
	await(t, "busy", func() bool { s := slacks(t); return s[0] == busySlack && s[len(s)-1] == busySlack })
	working.Store(false)
	await(t, "idle again", func() bool { return slacks(t)[0] == idleSlack })
	cancel()
	if err := <-ended; err != nil {
		t.Fatal(err)
	}
	for _, d := range slacks(t) {
		if d != busySlack {
			t.Fatalf("at the end slacks are %v", slacks(t))
		}
	}
}

// A node must not end because files ran out for a moment: nothing starts this component again.
func TestSlackOutlivesErrors(t *testing.T) {
	needtest.Priorities(t)
	ctx, cancel := context.WithCancel(t.Context())
	said, log := io.Pipe()
	ended := make(chan error, 1)
	var limit unix.Rlimit
	if err := unix.Getrlimit(unix.RLIMIT_NOFILE, &limit); err != nil {
		t.Fatal(err)
	}
	none := unix.Rlimit{Cur: 0, Max: limit.Max}
	if err := unix.Setrlimit(unix.RLIMIT_NOFILE, &none); err != nil {
		t.Fatal(err)
	}
	go func() {
		ended <- NewSlack(slog.New(slog.NewTextHandler(log, &slog.HandlerOptions{Level: slog.LevelDebug}))).Run(ctx, func() {})
	}()
	line, err := bufio.NewReader(said).ReadString('\n')
	if back := unix.Setrlimit(unix.RLIMIT_NOFILE, &limit); back != nil {
		t.Fatal(back)
	}
	if err != nil || !strings.Contains(line, "too many open files") {
		t.Errorf("it said %q, %v", line, err)
	}
	await(t, "idle", func() bool { return slacks(t)[0] == idleSlack })
	cancel()
	if err := <-ended; err != nil {
		t.Error(err)
	}
}
