package site_test

import (
	"context"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/atollhq/atoll/internal/contract/volume/api"
	"github.com/atollhq/atoll/tests/database"
	"github.com/atollhq/atoll/tests/lab"
	"github.com/atollhq/atoll/tests/lab/hold"
	"github.com/atollhq/atoll/tests/lab/tier"
)

// volumeFault starts from a healthy site, and ends with every node running. So -run can select any of them.
type volumeFault struct {
	name string
	do   func(*databases, *testing.T)
}

// underFaults checks after each fault that the databases commit and have lost nothing.
func underFaults(t *testing.T, faults ...volumeFault) {
	s := newDatabaseSite(t)
	s.form(t)
	d := s.deploy(t, salesApp())
	for _, fault := range faults {
		step(t, fault.name, func(t *testing.T) {
			began := time.Now()
			fault.do(d, t)
			d.verify(t)
			d.awaitHealthy(t)
			t.Logf("the longest time without a commit: %s", d.longestPause(began))
		})
	}
	d.finish(t, d.all...)
}

// The databases keep what they acknowledged when processes and the network fail.
func TestVolumeProcessAndNetworkFaults(t *testing.T) {
	tier.Soak(t, 6*time.Minute)
	underFaults(t,
		volumeFault{"atoll restarts", (*databases).restartAtoll},
		volumeFault{"a replica's replicator is killed", (*databases).killReplicatorOfReplica},
		volumeFault{"a replica is cut off", (*databases).cutOffReplica},
		volumeFault{"a paused writer resumes after the failover", (*databases).pauseWriter},
		volumeFault{"the writer's replicator is killed", (*databases).killReplicatorOfWriter},
		volumeFault{"the switch fails", (*databases).cutOffAll},
		volumeFault{"the writer is cut off", (*databases).cutOffWriter},
		volumeFault{"atoll is upgraded", (*databases).upgradeAtoll},
		volumeFault{"the pods run out of memory", (*databases).squeezePods},
		volumeFault{"the node runs out of memory", (*databases).squeezeNode},
	)
}

func (d *databases) restartAtoll(t *testing.T) {
	writer, _ := d.awaitHealthy(t)
	old := d.connect(t, d.lan, writer)
	for _, n := range []*lab.Node{writer, without(d.all, writer)[0]} {
		must(t, n.Stop(within(t, time.Minute, "stopping atoll")))
		old.wantOpen(t)
		d.start(t, n)
		d.awaitReady(t, time.Minute, n)
	}
	old.wantOpen(t)
}

func (d *databases) upgradeAtoll(t *testing.T) {
	writer, _ := d.awaitHealthy(t)
	old := d.connect(t, d.lan, writer)
	// Bytes after the end of a binary make it another version.
	on(t, writer, "sh", "-c", "cp $(command -v atoll) /etc/next && echo next >>/etc/next && chmod 755 /etc/next")
	out, err := writer.Exec(within(t, 4*time.Minute, "the upgrade"), "sh", "-c", "atoll upgrade --to /etc/next --yes 2>&1")
	if err != nil || !strings.Contains(out, "all 3 nodes run the new version") {
		t.Fatalf("%v:\n%s", err, out)
	}
	old.wantOpen(t)
}

func processOf(t *testing.T, n *lab.Node, name string) int {
	t.Helper()
	pid, err := n.FindProcess(name)
	if err != nil || pid == 0 {
		t.Fatalf("%s runs no %s (%v)", n.Name(), name, err)
	}
	return pid
}

func (d *databases) killReplicator(t *testing.T, n *lab.Node) {
	t.Helper()
	d.setPace(database.Hurried)
	defer d.setPace(database.Usual)
	d.awaitCommits(t, time.Minute, time.Now())
	must(t, unix.Kill(processOf(t, n, "atoll-replicator"), unix.SIGKILL))
}

func (d *databases) killReplicatorOfReplica(t *testing.T) {
	writer, _ := d.awaitHealthy(t)
	old := d.connect(t, d.lan, writer)
	d.killReplicator(t, without(d.all, writer)[0])
	old.wantOpen(t)
}

// The file systems die with the writer's replicator, and the pod must be replaced without a command.
func (d *databases) killReplicatorOfWriter(t *testing.T) {
	writer, _ := d.awaitHealthy(t)
	d.killReplicator(t, writer)
}

func (d *databases) squeezePods(t *testing.T) { d.squeezeMemory(t, "kubepods") }

// The replicator is inside the limit too, and needs memory to take the pages that the kernel wants to free.
func (d *databases) squeezeNode(t *testing.T) {
	// Reclaim in cgroup v1 waits for pages under writeback, unless the process is marked with PR_SET_IO_FLUSHER. The
	// replicator would wait for itself, and only an abort of its FUSE connections could end the lab.
	_, err := os.Stat("/sys/fs/cgroup/memory")
	if _, noFlusher := unix.PrctlRetInt(unix.PR_GET_IO_FLUSHER, 0, 0, 0, 0); err == nil && noFlusher != nil {
		t.Skip("needs control groups of version 2, or CAP_SYS_RESOURCE: with neither, the replicator would deadlock")
	}
	d.squeezeMemory(t, "")
}

// To free memory, the kernel must write dirty pages through the replicator.
func (d *databases) squeezeMemory(t *testing.T, cgroup string) {
	writer, _ := d.awaitHealthy(t)
	replicator := processOf(t, writer, "atoll-replicator")
	other := without(d.all, writer)[0]
	release, err := writer.SqueezeMemory(cgroup, 112<<20)
	must(t, err)
	// The buffer of the first dd takes most of what is spare. The second writes more than the rest, without a sync.
	d.shell(t, other, `dd if=/dev/zero bs=64M count=1 | sleep 600 & sleep 1
for round in 1 2 3 4 5; do yes $round | dd of=/data/large bs=1M count=64 iflag=fullblock conv=notrunc; done
kill $!; sync /data/large; rm /data/large`)
	d.awaitCommits(t, time.Minute, time.Now())
	hit, err := release()
	must(t, err)
	if !hit {
		t.Error("the memory limit was never reached")
	}
	if now := processOf(t, writer, "atoll-replicator"); now != replicator {
		t.Errorf("the replicator was process %d and is %d", replicator, now)
	}
}

// awaitDropped waits until the writer lists a node's copies as no longer current.
func (d *databases) awaitDropped(t *testing.T, writer, n *lab.Node) {
	t.Helper()
	d.awaitVolumes(t, writer, "without "+n.Hostname(), func(v api.Volume) bool {
		return v.State == api.Degraded && !slices.ContainsFunc(v.Copies, func(c api.Copy) bool {
			return c.Node == n.Hostname() && c.State == api.Current
		})
	})
}

func (d *databases) cutOffReplica(t *testing.T) {
	writer, _ := d.awaitHealthy(t)
	old := d.connect(t, d.lan, writer)
	replica := without(d.all, writer)[0]
	must(t, replica.CutLAN())
	old.wantOpen(t)
	d.awaitDropped(t, writer, replica)
	must(t, replica.HealLAN())
	old.wantOpen(t)
}

// A commit that only one disk could hold is not acknowledged, not even to a client on the writer's node.
func (d *databases) cutOffAll(t *testing.T) {
	writer, _ := d.awaitHealthy(t)
	beside := d.connect(t, writer.Dial, writer)
	must(t, d.site.CutLAN())
	beside.wantRefused(t, 20*time.Second)
	must(t, d.site.HealLAN())
}

func (d *databases) cutOffWriter(t *testing.T) {
	writer, _ := d.awaitFailoverReady(t)
	beside := d.connect(t, writer.Dial, writer)
	must(t, writer.CutLAN())
	cut := time.Now()
	beside.wantRefused(t, 10*time.Second)
	t.Logf("another node commits after %.1f s", d.awaitCommits(t, 2*time.Minute, cut).Seconds())
	must(t, writer.HealLAN())
	d.awaitReady(t, 2*time.Minute, writer)
}

// The writer's node stands still, as a suspended virtual machine does. Its atoll resumes last, so that nothing but the
// volume's own fence stands between the old databases and their client.
func (d *databases) pauseWriter(t *testing.T) {
	writer, _ := d.awaitFailoverReady(t)
	// The commits of the paused sessions must not wait for a lock of the other clients.
	d.setPace(database.Idle)
	beside := d.connect(t, writer.Dial, writer)
	beside.wantOpen(t)
	status, err := writer.Status(t.Context())
	must(t, err)
	pids, err := writer.Processes()
	must(t, err)
	must(t, hold.Processes(pids...))
	must(t, writer.CutLAN())
	paused := time.Now()
	d.setPace(database.Usual)
	t.Logf("another node commits after %.1f s", d.awaitCommits(t, 2*time.Minute, paused).Seconds())

	must(t, writer.HealLAN())
	for _, pid := range pids {
		if pid != status.PID {
			_ = unix.Kill(pid, unix.SIGCONT) // some had ended before the pause
		}
	}
	for c, session := range beside {
		if _, err := session.Query(within(t, 30*time.Second, "the old database"), "SELECT 1;"); err != nil {
			t.Logf("the old %s is gone already: %v", c.Engine, err)
		}
	}
	beside.wantRefused(t, 15*time.Second)
	must(t, unix.Kill(status.PID, unix.SIGCONT))
	eventually(t, 2*time.Minute, "the end of the old pod", func(context.Context) error {
		if pid, err := writer.FindProcess("postgres"); pid != 0 || err != nil {
			return fmt.Errorf("PostgreSQL is process %d (%v)", pid, err)
		}
		return nil
	})
}
