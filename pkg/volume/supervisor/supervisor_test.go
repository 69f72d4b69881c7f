package supervisor_test

import (
	"bufio"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/atollhq/atoll/pkg/volume/engine"
	"github.com/atollhq/atoll/pkg/volume/supervisor"
)

func TestReplicatorRunsOnlyWhileItHasAVolume(t *testing.T) {
	s := newSite(t, 1)
	n, id := s.nodes[0], rand.Text()
	n.await("it knows that none runs", func(state supervisor.State) bool { return state.Known })
	if files, _ := os.ReadDir(n.dir); len(files) > 0 || n.pid() != 0 {
		t.Fatalf("a node without volumes has files %v or process %d", files, n.pid())
	}
	s.create(id, 32<<20)
	n.mount(id)
	check(t, n.write("sale", "1"))
	check(t, n.Unmount(s.ctx, id, n.mountDir()))
	s.eventually("the loop device is gone", func() bool { return attached(t, id) == 0 })

	// A missing record deletes nothing, and the copy is reported, also by the next replicator.
	s.update(func() { delete(s.records, id) })
	n.stop()
	n.kill()
	n.start()
	n.await("the copy is reported", func(state supervisor.State) bool {
		v := state.Volumes[id]
		return v.Engine == nil && v.Copy != nil && v.Copy.UsedBytes > 0
	})
	s.update(func() { s.removed = []string{id} })
	n.await("the replicator has stopped", func(state supervisor.State) bool { return state.Known && !state.Running })
	s.eventually("the process has ended", func() bool { return n.pid() == 0 })
	if copies, _ := os.ReadDir(filepath.Join(n.dir, "volumes", "copies")); len(copies) > 0 {
		t.Errorf("copies are left: %v", copies)
	}
}

func TestVolumeStaysWritableThroughAnUpgrade(t *testing.T) {
	s := newSite(t, 3)
	owner, other, id := s.nodes[0], s.nodes[1], rand.Text()
	s.create(id, 32<<20)
	owner.mount(id)
	ownerPID, otherPID := owner.pid(), other.pid()
	for _, n := range s.nodes {
		n.stop()
	}
	check(t, owner.write("without atoll", "1"))
	for _, n := range s.nodes {
		next := filepath.Join(t.TempDir(), supervisor.BinaryName)
		check(t, os.Symlink(n.binary, next))
		n.binary = next
		n.start()
		check(t, owner.write("with "+n.name, "2"))
	}
	other.await("its replicator is new", func(state supervisor.State) bool { return state.Running && !state.Outdated })
	owner.await("its replicator is outdated", func(state supervisor.State) bool { return state.Outdated })
	owner.mount(id)
	if m := owner.mounts(); owner.pid() != ownerPID || other.pid() == otherPID || len(m) != 1 || m[0].Broken || m[0].Volume != id {
		t.Fatalf("processes %d and %d were %d and %d; mounts: %+v", owner.pid(), other.pid(), ownerPID, otherPID, m)
	}
	check(t, owner.write("last", "3"))
	check(t, owner.Unmount(s.ctx, id, owner.mountDir()))
	owner.await("its replicator is new", func(state supervisor.State) bool { return state.Running && !state.Outdated })
	owner.mount(id)
	owner.expect("without atoll", "1")
	owner.expect("last", "3")
}

func TestKilledReplicatorBreaksItsMountsAndLosesNothing(t *testing.T) {
	s := newSite(t, 3)
	n, id := s.nodes[0], rand.Text()
	s.create(id, 32<<20)
	n.mount(id)
	check(t, n.write("sale", "1"))
	// A pod that has not been killed yet keeps the broken file system and its device.
	held, err := os.Open(filepath.Join(n.mountDir(), "sale"))
	check(t, err)
	n.kill()
	if n.write("later", "2") == nil {
		t.Error("a write was acknowledged without a replicator")
	}
	s.eventually("the mount is reported as broken", func() bool { return n.mounts()[0].Broken })
	n.mount(id)
	n.expect("sale", "1")
	check(t, n.write("later", "2"))
	if m := n.mounts(); len(m) != 1 || m[0].Broken || attached(t, id) != 2 {
		t.Errorf("mounts %+v on %d devices", m, attached(t, id))
	}
	check(t, held.Close())
	s.eventually("the broken device is gone", func() bool { return attached(t, id) == 1 })
}

func TestPausedOwnerIsFencedAfterAFailover(t *testing.T) {
	s := newSite(t, 3)
	old, next, id := s.nodes[0], s.nodes[1], rand.Text()
	s.create(id, 32<<20)
	old.mount(id)
	check(t, old.write("sale", "1"))
	check(t, syscall.Kill(old.pid(), syscall.SIGSTOP))
	s.update(func() { s.records[id] = s.records[id].WithOwner(next.name) })
	next.mount(id)
	next.expect("sale", "1")
	check(t, syscall.Kill(old.pid(), syscall.SIGCONT))
	if old.write("stale", "2") == nil {
		t.Error("the old owner got an acknowledgement")
	}
	s.eventually("the old mount is reported as broken", func() bool { return old.mounts()[0].Broken })
	check(t, old.Unmount(s.ctx, id, old.mountDir()))
	check(t, next.write("sale", "2"))
}

func TestBlockedUnmountReturnsAndFinishesLater(t *testing.T) {
	s := newSite(t, 2)
	n, other, id := s.nodes[0], s.nodes[1], rand.Text()
	s.create(id, 32<<20)
	n.mount(id)
	check(t, os.WriteFile(filepath.Join(n.mountDir(), "unsynced"), []byte("1"), 0o600))
	other.stop()
	other.kill()
	short, cancel := context.WithTimeout(s.ctx, time.Second)
	defer cancel()
	if err := n.Unmount(short, id, n.mountDir()); err == nil {
		t.Fatal("the volume was unmounted with one copy")
	}
	other.start()
	check(t, n.Unmount(s.ctx, id, n.mountDir()))
	n.mount(id)
	n.expect("unsynced", "1")
}

func TestUnmountEvictsOtherNamespaces(t *testing.T) {
	s := newSite(t, 1)
	n, id := s.nodes[0], rand.Text()
	s.create(id, 32<<20)
	n.mount(id)
	container := exec.Command("sleep", "600")
	container.SysProcAttr = &syscall.SysProcAttr{Unshareflags: syscall.CLONE_NEWNS}
	check(t, container.Start())
	t.Cleanup(func() { _, _ = container.Process.Kill(), container.Wait() })
	check(t, n.Unmount(s.ctx, id, n.mountDir()))
	s.eventually("the loop device is gone", func() bool { return attached(t, id) == 0 })
}

func TestForeignCertificatesAreRefused(t *testing.T) {
	s := newSite(t, 3)
	id := rand.Text()
	s.update(func() {
		foreign := newCA()("server:n2")
		foreign.CA = s.nodes[1].tls.CA
		s.nodes[1].tls, s.nodes[2].tls = foreign, s.nodes[0].tls
	})
	s.create(id, 32<<20)
	s.nodes[0].await("both peers are refused", func(state supervisor.State) bool {
		e := state.Volumes[id].Engine
		return e != nil && e.Phase == engine.Opening && len(e.Copies) == 3 &&
			strings.Contains(e.Copies[1].Error, "unknown authority") && strings.Contains(e.Copies[2].Error, "not the expected server")
	})
}

func TestProblemsHaveRemedies(t *testing.T) {
	s := newSite(t, 2)
	busy, broken := s.nodes[0], s.nodes[1]
	squatter, err := net.Listen("tcp", s.peers[busy.name].Address)
	check(t, err)
	broken.stop()
	broken.binary = "/bin/false"
	broken.start()
	s.create(rand.Text(), 32<<20)
	for n, want := range map[*node]string{busy: "is in use by another process", broken: "exited while starting"} {
		n.await(want, func(state supervisor.State) bool {
			return state.Problem != nil && strings.Contains(state.Problem.Message, want) && state.Problem.Remedy != ""
		})
	}
	check(t, squatter.Close())
	busy.await("it listens", func(state supervisor.State) bool { return state.Problem == nil })
}

func TestShutdownUnmountsAndStops(t *testing.T) {
	s := newSite(t, 1)
	n, id, bin := s.nodes[0], rand.Text(), t.TempDir()
	s.create(id, 32<<20)
	n.mount(id)
	check(t, n.write("sale", "1"))
	check(t, os.WriteFile(filepath.Join(bin, "systemctl"), []byte("#!/bin/sh\necho stopping\nexit 1\n"), 0o700))
	t.Setenv("PATH", bin)
	n.stop()
	s.eventually("the replicator and the device are gone", func() bool { return n.pid() == 0 && attached(t, id) == 0 })
	n.start()
	n.mount(id)
	n.expect("sale", "1")
}

// A node in a container loses all its processes at once, and the kernel then unmounts a volume with dirty pages.
func TestKilledContainerLeavesNothing(t *testing.T) {
	const inside = "SUPERVISOR_TEST_VOLUME"
	if id := os.Getenv(inside); id != "" {
		check(t, syscall.Mount("proc", "/proc", "proc", 0, ""))
		s := newSite(t, 1)
		s.create(id, 64<<20)
		s.nodes[0].mount(id)
		// This process holds the namespace for longer than the first, whose end kills the others.
		check(t, exec.Command("sleep", "600").Start())
		fmt.Println("mounted")
		for {
			check(t, os.WriteFile(filepath.Join(s.nodes[0].mountDir(), "dirty"), make([]byte, 8<<20), 0o600))
		}
	}
	s, id := newSite(t, 0), rand.Text()
	container := exec.Command(os.Args[0], "-test.run=^"+t.Name()+"$")
	container.Env = append(os.Environ(), inside+"="+id, "TMPDIR="+t.TempDir())
	container.SysProcAttr = &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWPID, Unshareflags: syscall.CLONE_NEWNS}
	out, err := container.StdoutPipe()
	check(t, err)
	check(t, container.Start())
	if line, err := bufio.NewReader(out).ReadString('\n'); line != "mounted\n" {
		t.Errorf("the node printed %q: %v", line, err)
	}
	time.Sleep(200 * time.Millisecond)
	check(t, container.Process.Kill())
	s.eventually("the loop device is gone", func() bool { return attached(t, id) == 0 })
	if _, killed := errors.AsType[*exec.ExitError](container.Wait()); !killed {
		t.Error("the node ended by itself")
	}
}
