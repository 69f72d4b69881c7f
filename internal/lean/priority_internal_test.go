package lean

import (
	"context"
	"os/exec"
	"runtime"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/atollhq/atoll/internal/needtest"
)

// newThread starts a thread with the given nice value, which lives until the test ends.
func newThread(t *testing.T, value int) int {
	t.Helper()
	id := make(chan int)
	go func() {
		runtime.LockOSThread()
		if err := unix.Setpriority(unix.PRIO_PROCESS, 0, value); err != nil {
			t.Error(err)
		}
		id <- unix.Gettid()
		<-t.Context().Done()
	}()
	return <-id
}

func niceOf(t *testing.T, thread int) int32 {
	t.Helper()
	attr, err := unix.SchedGetAttr(thread, 0)
	if err != nil {
		t.Fatal(err)
	}
	return attr.Nice
}

func TestPriority(t *testing.T) {
	if attr, err := unix.SchedGetAttr(0, 0); err != nil || !hasDefaultPriority(attr) {
		t.Skipf("the test itself runs with another priority: %+v, %v", attr, err)
	}
	needtest.Priorities(t)
	first, chosen := newThread(t, 0), newThread(t, 5)
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	ended := make(chan error, 1)
	go func() { ended <- keepPriority(ctx) }()
	await := func(thread int) {
		t.Helper()
		for deadline := time.After(time.Minute); niceOf(t, thread) != raisedNice; {
			select {
			case err := <-ended:
				t.Fatalf("keepPriority has ended: %v", err)
			case <-deadline:
				t.Fatalf("thread %d has the nice value %d", thread, niceOf(t, thread))
			case <-time.After(10 * time.Millisecond):
			}
		}
	}
	await(first)
	await(newThread(t, 0))
	if got := niceOf(t, chosen); got != 5 {
		t.Errorf("a chosen nice value became %d", got)
	}

	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	await(unix.Gettid())
	if out, err := exec.Command("nice").Output(); err != nil || strings.TrimSpace(string(out)) != "0" {
		t.Errorf("a child has the nice value %q, %v", out, err)
	}

	cancel()
	if err := <-ended; err != nil {
		t.Error(err)
	}
}
