package fleet_test

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/atollhq/atoll/pkg/network/porttest"
	"github.com/atollhq/atoll/tests/lab/tier"
)

// fill takes all the room that is left in a folder's file system, and returns what gives it back.
func fill(t *testing.T, dir string) (release func()) {
	t.Helper()
	path := filepath.Join(dir, "filler")
	f, err := os.Create(path)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	block := make([]byte, 1<<20)
	for size := len(block); size > 0; {
		_, err := f.Write(block[:size])
		if errors.Is(err, syscall.ENOSPC) {
			size /= 2
			continue
		}
		if err != nil && !errors.Is(err, io.ErrShortWrite) {
			t.Fatal(err)
		}
	}
	return func() {
		if err := os.Remove(path); err != nil {
			t.Error(err)
		}
	}
}

// A hub whose disk is full takes no push and says so; what it has taken before stays, sites stay connected, and with room again all goes on.
func TestHubDiskFull(t *testing.T) {
	tier.Full(t, time.Minute)
	if os.Geteuid() != 0 {
		t.Skip("needs root, to make a small disk")
	}
	dir := t.TempDir()
	if err := syscall.Mount("tmpfs", dir, "tmpfs", 0, "size=256m"); err != nil { // the space alarm clears only with 128 MiB free
		t.Fatalf("make a small disk: %v", err)
	}
	t.Cleanup(func() { _ = syscall.Unmount(dir, syscall.MNT_DETACH) })
	h := hubIn(t, filepath.Join(dir, "hub"), porttest.Reserve(t).String())
	t.Cleanup(func() { h.stop(syscall.SIGKILL) }) // before its disk goes
	h.start()
	w := newWorktree(h, "ann")
	const count = 5
	s := simulate(h, "sim", count)
	w.commit("first", first())
	release := w.push()
	awaitActive(h, release, count)

	giveBack := fill(t, dir)
	w.commit("on a full disk", map[string]string{"shop/settings.yaml": settings("2")})
	out, err := w.try("push", "hub", "main")
	if err == nil {
		t.Errorf("a push to a full disk is taken:\n%s", out)
	}
	t.Logf("the terminal says:\n%s", out)
	if !strings.Contains(out, "no space left") && !strings.Contains(out, "disk") {
		t.Error("it does not say why")
	}
	select {
	case <-h.ended:
		t.Fatal("the hub has ended")
	default:
	}
	if f := s.Figures(); f.Online != count {
		t.Errorf("sites are gone: %+v", f)
	}
	giveBack()
	eventually(t, 2*time.Minute, "a push with room again", func() error {
		if out, err = w.try("push", "hub", "main"); err != nil {
			return fmt.Errorf("%w\n%s", err, out)
		}
		return nil
	})
	next := awaitCommit(w)
	if next <= release {
		t.Errorf("release %s after %s", next, release)
	}
	awaitActive(h, next, count)
}
