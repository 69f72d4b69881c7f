package lab_test

import (
	"errors"
	"os"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/atollhq/atoll/tests/lab"
)

// syncFile writes and syncs a file on the node's disk in the background.
func syncFile(t *testing.T, n *lab.Node, name string) <-chan error {
	done, ctx := make(chan error, 1), testContext(t)
	go func() {
		_, err := n.Exec(ctx, "dd", "if=/dev/zero", "of=/var/"+name, "bs=64k", "count=16", "conv=fsync")
		done <- err
	}()
	return done
}

func wantPending(t *testing.T, done <-chan error) {
	t.Helper()
	select {
	case err := <-done:
		t.Fatalf("a write to a hung drive has ended: %v", err)
	case <-time.After(500 * time.Millisecond):
	}
}

func TestDriveFaults(t *testing.T) {
	if _, err := os.Stat("/dev/fuse"); err != nil {
		t.Skip("needs a kernel with FUSE")
	}
	l := newLab(t, lab.Options{Nodes: 2, DiskMB: 32, Drives: true})
	mustUp(t, l)
	n, other := l.Site(1).Node(1), l.Site(1).Node(2)
	powerCycle := func(t *testing.T) {
		ctx := testContext(t)
		must(t, n.Kill(ctx))
		must(t, n.CheckDisk(ctx))
		must(t, n.PowerOn(ctx))
	}
	t.Run("a hung drive resumes, and touches no other", func(t *testing.T) {
		must(t, n.SetDrive(lab.DriveFault{Hang: true}))
		done := syncFile(t, n, "kept")
		must(t, <-syncFile(t, other, "kept"))
		wantPending(t, done)
		must(t, n.SetDrive(lab.DriveFault{}))
		must(t, <-done)
	})
	t.Run("a power cut ends a hang, and keeps what was synced", func(t *testing.T) {
		must(t, n.SetDrive(lab.DriveFault{Hang: true}))
		wantPending(t, syncFile(t, n, "lost"))
		powerCycle(t)
		if got := run(t, n, "sh", "-c", "cat /var/kept /var/lost 2>/dev/null | wc -c"); got != "1048576\n" {
			t.Errorf("the files have %q bytes, want those of the synced one", got)
		}
	})
	for name, fault := range map[string]lab.DriveFault{"flush": {Flush: 500 * time.Millisecond}, "rate": {BytesPerSecond: 2 << 20}} {
		t.Run("slow "+name, func(t *testing.T) {
			must(t, n.SetDrive(fault))
			began := time.Now()
			must(t, <-syncFile(t, n, name))
			if took := time.Since(began); took < 500*time.Millisecond {
				t.Errorf("a synced MiB took only %s", took)
			}
			must(t, n.SetDrive(lab.DriveFault{}))
		})
	}
	t.Run("errors", func(t *testing.T) {
		must(t, n.SetDrive(lab.DriveFault{Errors: true}))
		if err := <-syncFile(t, n, "failed"); err == nil {
			t.Error("a write to a failing drive has succeeded")
		}
		powerCycle(t)
		must(t, <-syncFile(t, n, "failed"))
	})
	t.Run("no inodes", func(t *testing.T) {
		must(t, errors.Join(n.ExhaustInodes(), n.ExhaustInodes()))
		if err := <-syncFile(t, n, "new"); err == nil || !strings.Contains(err.Error(), "No space") {
			t.Errorf("a new file without inodes: %v", err)
		}
		must(t, <-syncFile(t, n, "kept"))
		must(t, n.FreeInodes())
		must(t, <-syncFile(t, n, "new"))
	})
	must(t, n.Kill(testContext(t)))
	if err := n.SetDrive(lab.DriveFault{}); !errors.Is(err, lab.ErrOff) {
		t.Errorf("the drive of a node without power: %v", err)
	}
}

func TestLANFaults(t *testing.T) {
	l := newLab(t, lab.Options{Nodes: 3})
	mustUp(t, l)
	site := l.Site(1)
	n1, n2, n3 := site.Node(1), site.Node(2), site.Node(3)
	wantPing := func(from, to *lab.Node, want bool) {
		t.Helper()
		wait := map[bool]string{true: "10", false: "1"}[want]
		_, err := from.Exec(testContext(t), "ping", "-c", "1", "-W", wait, to.Address().String())
		if (err == nil) != want {
			t.Errorf("%s reaches %s: %v, want %t", from.Name(), to.Name(), err, want)
		}
	}
	wantHolds := func(n, owner *lab.Node, want bool) {
		t.Helper()
		got, err := n.Holds(owner.Address())
		if err != nil || got != want {
			t.Errorf("%s holds %s: %t, %v", n.Name(), owner.Address(), got, err)
		}
	}
	must(t, errors.Join(n1.SetIsolated(true), n2.SetIsolated(true)))
	wantPing(n1, n2, false)
	wantPing(n1, n3, true)
	wantPing(n2, n3, true)
	must(t, errors.Join(n1.SetIsolated(false), n2.SetIsolated(false)))
	wantPing(n2, n1, true)

	wantHolds(n2, n2, true)
	wantHolds(n2, n1, false)
	must(t, n2.SetCable(false))
	wantHolds(n2, n2, false)
	must(t, n2.SetCable(true))
	wantHolds(n2, n2, true)

	neighbour := func() string { return run(t, n1, "grep", "^"+n3.Address().String()+" ", "/proc/net/arp") }
	before := neighbour()
	device, err := site.PlugDevice(n3.Address())
	must(t, err)
	for ctx := testContext(t); neighbour() == before; time.Sleep(100 * time.Millisecond) {
		must(t, errors.Join(ctx.Err(), device.Announce()))
	}
	must(t, device.Unplug())
	wantPing(n1, n3, false) // the neighbour's entry still names the device
}

func TestStarvedProcesses(t *testing.T) {
	l := newLab(t, lab.Options{})
	mustUp(t, l)
	n := l.Site(1).Node(1)
	run(t, n, "sh", "-c", "sleep 1234 & echo $! >/tmp/pid; until grep -q 1234 /proc/$!/cmdline && ! grep -q until /proc/$!/cmdline; do :; done")
	awaitState := func(want string) {
		t.Helper()
		run(t, n, "sh", "-c", `until [ "$(cut -d' ' -f3 /proc/$(cat /tmp/pid)/stat)" = "`+want+`" ]; do sleep 0.05; done`)
	}
	sleep := regexp.MustCompile(`^sleep 1234`)
	thaw, err := n.FreezeCommand(sleep)
	must(t, err)
	awaitState("T")
	if frozen, err := n.CommandIsFrozen(sleep); err != nil || !frozen {
		t.Errorf("the process is frozen: %t, %v", frozen, err)
	}
	must(t, thaw())
	awaitState("S")
	must(t, n.KillCommand(sleep))
	awaitState("")
	must(t, thaw())
	if err := n.KillCommand(sleep); err == nil {
		t.Error("a process that has ended was found")
	}

	must(t, n.LimitCPU(0.05))
	out := run(t, n, "sh", "-c", `while :; do :; done & sleep 2; cut -d' ' -f14 /proc/$!/stat; kill $!`)
	ticks, err := strconv.Atoi(strings.TrimSpace(out))
	if err != nil || ticks > 30 {
		t.Errorf("a busy loop got %q of 200 ticks from a twentieth of a core", out)
	}
	must(t, n.LimitCPU(0))
}
