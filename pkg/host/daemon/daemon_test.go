package daemon_test

import (
	"context"
	"errors"
	"io"
	"net"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"

	"github.com/atollhq/atoll/internal/checktest"
	"github.com/atollhq/atoll/pkg/host/daemon"
)

// The tests of the ingress and volume supervisors cover children that work, crash and survive a restart.

var must = checktest.NoError

func TestStartKillsAChildThatNeverListens(t *testing.T) {
	r, w, err := os.Pipe()
	must(t, err)
	cmd := exec.Command("sleep", "3600")
	cmd.Stdout = w
	err = daemon.Start(t.Context(), cmd, daemon.Log{Path: t.TempDir() + "/log"}, 0, func() bool { return false })
	if err == nil || !strings.Contains(err.Error(), "did not start") {
		t.Errorf("got %v", err)
	}
	must(t, w.Close())
	_, err = io.ReadAll(r) // returns when the child has exited
	must(t, errors.Join(err, r.Close()))
}

// The ingress supervisor kills an unresponsive proxy, and must not do so because atoll is stopping.
func TestAttachTellsAHungChildFromCancellation(t *testing.T) {
	t.Chdir(t.TempDir())
	listener, err := net.Listen("unix", "socket")
	must(t, err)
	cancelled, cancel := context.WithCancel(t.Context())
	cancel()
	for ctx, want := range map[context.Context]error{t.Context(): daemon.ErrUnresponsive, cancelled: context.Canceled} {
		err := daemon.Attach(ctx, "socket", 0, func(c *net.UnixConn) error { _, err := io.ReadAll(c); return err })
		if !errors.Is(err, want) {
			t.Errorf("got %v, want %v", err, want)
		}
	}
	must(t, listener.Close())
}

func TestRotate(t *testing.T) {
	log := daemon.Log{Path: t.TempDir() + "/new/log", MaxBytes: 3}
	child, err := log.Open()
	must(t, err)
	for _, step := range []struct {
		lock                  int
		write, older, current string
	}{
		{syscall.LOCK_UN, "ab", "", "ab"},
		{syscall.LOCK_SH, "cd", "", "abcd"},
		{syscall.LOCK_UN, "efgh", "cdefgh", ""},
		{syscall.LOCK_UN, "ijk", "ijk", ""},
	} {
		_, err := child.WriteString(step.write)
		must(t, errors.Join(err, syscall.Flock(int(child.Fd()), step.lock)))
		log.Rotate()
		older, _ := os.ReadFile(log.Path + ".1") // missing at first
		current, err := os.ReadFile(log.Path)
		if err != nil || string(older) != step.older || string(current) != step.current {
			t.Errorf("%+v: got %q and %q, %v", step, older, current, err)
		}
	}
	must(t, child.Close())
}
