package clock_test

import (
	"bufio"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"testing"
	"time"

	"github.com/atollhq/atoll/tests/lab/clock"
)

const envChild = "CLOCK_TEST_CHILD"

// TestMain is also the process whose clock jumps: it says all the time what time it is, and how long it has run.
func TestMain(m *testing.M) {
	if os.Getenv(envChild) == "" {
		os.Exit(m.Run())
	}
	began := time.Now()
	for {
		if _, err := fmt.Println(time.Now().Unix(), time.Since(began).Milliseconds()); err != nil {
			return
		}
		time.Sleep(time.Millisecond)
	}
}

func TestOneClockJumps(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Skip("needs root: it changes the memory of another process")
	}
	child := exec.Command(os.Args[0])
	child.Env = append(os.Environ(), envChild+"=1")
	out, err := child.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := child.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_ = child.Process.Kill()
		_ = child.Wait()
	})
	lines := bufio.NewScanner(out)
	var lastRun int64
	apart := func() time.Duration {
		t.Helper()
		if !lines.Scan() {
			t.Fatal("it has ended")
		}
		var now, run int64
		if _, err := fmt.Sscan(lines.Text(), &now, &run); err != nil {
			t.Fatal(err)
		}
		if run < lastRun || run > lastRun+20_000 {
			t.Errorf("monotonic time went from %d to %d ms", lastRun, run)
		}
		lastRun = run
		return time.Until(time.Unix(now, 0)).Round(10 * time.Second)
	}
	if d := apart(); d != 0 {
		t.Errorf("at first it is %s apart", d)
	}
	for _, d := range []time.Duration{time.Hour, -40 * 365 * 24 * time.Hour, 0} {
		if err := clock.Shift(child.Process.Pid, d); errors.Is(err, clock.ErrMachine) {
			t.Skip(err)
		} else if err != nil {
			t.Fatal(err)
		}
		for deadline := time.Now().Add(time.Minute); ; {
			got := apart()
			if got == d {
				break
			}
			if time.Now().After(deadline) {
				t.Fatalf("it is %s apart, want %s", got, d)
			}
		}
	}
	if err := clock.Shift(1<<22+1, 0); err == nil {
		t.Error("a process that does not exist was shifted")
	}
}
