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

// fill takes all the room that is left in a folder's file system but leaveBytes, and returns what gives it back.
func fill(t *testing.T, dir string, leaveBytes int64) (release func()) {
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
	written, err := f.Seek(0, io.SeekCurrent)
	if err == nil {
		err = f.Truncate(written - leaveBytes)
	}
	if err != nil {
		t.Fatal(err)
	}
	return func() {
		if err := os.Remove(path); err != nil {
			t.Error(err)
		}
	}
}

// hubOnSmallDisk starts a hub, and returns it with the root of its file system.
func hubOnSmallDisk(t *testing.T) (*hubProcess, string) {
	t.Helper()
	if os.Geteuid() != 0 {
		t.Skip("needs root, to make a small disk")
	}
	dir := t.TempDir()
	if err := syscall.Mount("tmpfs", dir, "tmpfs", 0, "size=320m"); err != nil { // the datastore keeps a reserve only with 160 MiB free
		t.Fatalf("make a small disk: %v", err)
	}
	t.Cleanup(func() { _ = syscall.Unmount(dir, syscall.MNT_DETACH) })
	h := hubIn(t, filepath.Join(dir, "hub"), porttest.Reserve(t).String())
	t.Cleanup(func() { h.stop(syscall.SIGKILL) }) // before its disk goes
	h.start()
	return h, dir
}

// A hub whose disk is full takes no push and says so. It still holds and undoes, and with room again all goes on.
func TestHubDiskFull(t *testing.T) {
	tier.Full(t, time.Minute)
	h, dir := hubOnSmallDisk(t)
	w := newWorktree(h, "ann")
	const count = 5
	s := simulate(h, "sim", count)
	w.commit("first", first())
	release := w.push()
	awaitActive(h, release, count)

	w.commit("second", map[string]string{"shop/settings.yaml": settings("2")})
	second := w.push()
	awaitActive(h, second, count)
	w.commit("on a full disk", map[string]string{"shop/settings.yaml": settings("3")})
	refused := func() {
		t.Helper()
		out, err := w.try("push", "hub", "main")
		if err == nil || (!strings.Contains(out, "no space left") && !strings.Contains(out, "disk")) {
			t.Errorf("a push to a full disk is taken, or the hub does not say why: %v\n%s", err, out)
		}
		t.Logf("the terminal says:\n%s", out)
		h.wantExit(0, "the hub's disk is full", "status")
	}

	giveBack := fill(t, dir, 3<<20)
	refused()
	h.wantExit(0, "held", "rollout", "hold", second, "--reason", "3 MB are left")
	h.wantExit(0, "resumed", "rollout", "resume", second, "--reason", "3 MB are left")
	giveBack()

	giveBack = fill(t, dir, 0)
	refused()
	eventually(t, time.Minute, "the datastore refusing writes", func() error {
		_, errs, _ := h.try("kubectl", "annotate", "--overwrite", "source", "fleet", fmt.Sprint("at=", time.Now().UnixNano()))
		if !strings.Contains(errs, "the hub's disk is full") {
			return fmt.Errorf("kubectl says %q", errs)
		}
		return nil
	})
	began := time.Now()
	h.wantExit(0, "held", "rollout", "hold", second, "--reason", "nothing is left")
	t.Logf("the hold took %.1f s", time.Since(began).Seconds())
	h.wantExit(0, "roll back", "rollout", "undo", second, "--reason", "nothing is left")
	awaitActive(h, release, count)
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
		if out, err := w.try("push", "hub", "main"); err != nil {
			return fmt.Errorf("%w\n%s", err, out)
		}
		return nil
	})
	next := awaitCommit(w)
	if next != "r-000003" {
		t.Errorf("release %s after %s", next, second)
	}
	awaitActive(h, next, count)
}

// Nobody would send a pulled commit again, so a full hub accepts it, says that it waits, and releases it later.
func TestFullHubNamesTheCommitThatWaits(t *testing.T) {
	tier.Full(t, time.Minute)
	h, dir := hubOnSmallDisk(t)
	w := newWorktree(h, "ann")
	simulate(h, "sim", 3)
	w.commit("first", first())
	w.push()
	h.kubectl("patch", "source", "fleet", "--type", "merge", "-p", fmt.Sprintf(`{"spec":{"type":"Git","url":"%s/none.git"}}`, h.url()))
	webhook := pullWithDeployKey(w)

	giveBack := fill(t, dir, 3<<20)
	w.commit("on a full disk", map[string]string{"shop/settings.yaml": settings("3")})
	webhook(webhookSecret)
	head := strings.TrimSpace(w.git("rev-parse", "HEAD"))
	for _, command := range []string{"fleet status", "kubectl get source fleet -o jsonpath={.status.message}"} {
		eventually(t, time.Minute, command+" naming the commit", func() error {
			out, err := h.ask(strings.Fields(command)...)
			if err == nil && (!strings.Contains(out, "commit "+head[:7]) || !strings.Contains(out, "waits: the hub's disk is full")) {
				return fmt.Errorf("it says %s", out)
			}
			return err
		})
	}
	giveBack()
	if release := awaitCommit(w); release != "r-000003" {
		t.Errorf("the third commit is %s", release)
	}
}
