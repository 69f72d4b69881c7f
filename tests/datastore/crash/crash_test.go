package crash_test

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/atollhq/atoll/tests/datastore/cluster"
	"github.com/atollhq/atoll/tests/datastore/crash"
	"github.com/atollhq/atoll/tests/datastore/disk"
)

var (
	cycles = flag.Int("cycles", 5, "crashes of each kind")
	label  = flag.String("label", "", "only fail points that have this in their name")
	seed   = flag.Uint64("seed", 0, "of the random choices; 0 takes one from the clock and prints it")
)

const (
	readyWithin = 3 * time.Minute
	diskMB      = 400
	valueBytes  = 2000
	bulkBytes   = 60_000
	// bulkPause limits bulk writes to 4 MB/s. A fast machine would otherwise fill the disks with history, and leave no
	// room for a snapshot.
	bulkPause = 60 * time.Millisecond
)

// group is members on disks of their own, with what was written to them.
type group struct {
	*testing.T
	*cluster.Cluster
	subject cluster.Subject
	ledger  *crash.Ledger
	disks   map[*cluster.Member]*disk.Disk
	random  *rand.Rand
	repairs map[*cluster.Member]int // that were meant to happen
}

func start(t *testing.T, members int) *group {
	t.Helper()
	subject, err := cluster.FromEnvironment()
	if err != nil {
		t.Fatal(err)
	}
	begin := beginning()
	t.Logf("-seed %d", begin)
	dir, err := os.MkdirTemp("", "crash-")
	if err != nil {
		t.Fatal(err)
	}
	g := &group{T: t, subject: subject, ledger: crash.NewLedger(), disks: map[*cluster.Member]*disk.Disk{}, random: rand.New(rand.NewPCG(begin, 0)), repairs: map[*cluster.Member]int{}}
	opts := cluster.Options{Subject: subject, Members: members, Dir: dir, Args: subject.Restless()}
	var made []*disk.Disk
	if os.Geteuid() == 0 {
		opts.Mount = func(at string) (func() error, error) {
			d, err := disk.Make(filepath.Join(filepath.Dir(at), "image"), at, diskMB)
			made = append(made, d)
			return d.Remove, err
		}
	} else {
		t.Log("without root the disks keep their power: only processes are killed")
	}
	ctx, cancel := context.WithTimeout(t.Context(), readyWithin)
	defer cancel()
	if g.Cluster, err = cluster.Start(ctx, opts); err != nil {
		t.Fatal(err)
	}
	for i, d := range made {
		g.disks[g.Members[i]] = d
	}
	t.Cleanup(func() {
		if t.Failed() {
			t.Logf("everything of this run is in %s", dir)
			for _, m := range g.Members {
				t.Logf("log of %s: %s", m.Name, m.LogTail(6))
				if err := errors.Join(m.Kill(), os.CopyFS(filepath.Join(dir, "data-"+m.Name), os.DirFS(m.DataDir()))); err != nil {
					t.Log(err)
				}
			}
		}
		if err := g.Close(); err != nil {
			t.Error(err)
		}
		if !t.Failed() {
			_ = os.RemoveAll(dir)
		}
	})
	return g
}

// during writes while do happens.
func (g *group) during(size int, do func(ctx context.Context)) {
	g.Helper()
	ctx, cancel := context.WithCancel(g.Context())
	defer cancel()
	done := make(chan error, 1)
	go func() { done <- g.ledger.Write(ctx, g.Members, size) }()
	do(ctx)
	cancel()
	if err := <-done; err != nil {
		g.Error(err)
	}
}

// powerOff kills a member, and with a disk of its own takes its power first, so that what was not synced is gone.
func (g *group) powerOff(m *cluster.Member) {
	g.Helper()
	d := g.disks[m]
	if d == nil {
		if err := m.Kill(); err != nil {
			g.Fatal(err)
		}
		return
	}
	if err := errors.Join(d.CutPower(m.PIDs()...), m.Kill(), d.Unmount(), d.Mount()); err != nil {
		g.Fatal(err)
	}
}

// up starts what is down, waits, and checks everything.
func (g *group) up() {
	g.Helper()
	for _, m := range g.Members {
		if !m.Running() {
			if err := m.Start(); err != nil {
				g.Fatal(err)
			}
		}
	}
	ctx, cancel := context.WithTimeout(g.Context(), readyWithin)
	defer cancel()
	if err := g.WaitReady(ctx, g.Members...); err != nil {
		g.Fatal(err)
	}
	for _, m := range g.Members {
		if repairs, err := m.Repairs(); err != nil || repairs != g.repairs[m] {
			g.Errorf("%s has fetched its data anew %d times, %d were meant: a crash has damaged it (%v)", m.Name, repairs, g.repairs[m], err)
		}
		// The linearizable read first: after it the member's own state has all of it.
		for _, serializable := range []bool{false, true} {
			if err := g.ledger.Check(ctx, m, serializable); err != nil {
				g.Error(err)
			}
		}
	}
	if err := crash.EqualHashes(ctx, g.Members); err != nil {
		g.Error(err)
	}
	if g.Failed() {
		g.FailNow()
	}
}

// soundFiles stops all members and checks their files.
func (g *group) soundFiles() {
	g.Helper()
	for _, m := range g.Members {
		if err := m.Stop(g.Context()); err != nil {
			g.Error(err)
		}
		if g.subject.Kind == cluster.Atoll {
			if err := crash.SoundFile(g.Context(), m.DataDir()); err != nil {
				g.Error(err)
			}
		}
	}
	g.Logf("%d keys in the ledger", g.ledger.Acknowledged())
}

// compact makes the store forget what is older than now, as API servers do every five minutes.
func (g *group) compact(ctx context.Context, m *cluster.Member) {
	status, err := m.Status(ctx)
	if err != nil {
		return // it is down: that is what this is about
	}
	client, err := m.Client()
	if err != nil {
		return
	}
	defer client.Close()
	_, _ = client.Compact(ctx, status.Header.Revision)
}

// One, two or all three members end at any moment, under load.
func TestPowerCuts(t *testing.T) { start(t, 3).powerCuts() }

// Nobody could give a single member what it has lost.
func TestPowerCutsAlone(t *testing.T) { start(t, 1).powerCuts() }

func (g *group) powerCuts() {
	g.Helper()
	for cycle := range *cycles {
		g.during(valueBytes, func(ctx context.Context) {
			time.Sleep(time.Duration(200+g.random.IntN(1500)) * time.Millisecond)
			if cycle%3 == 1 {
				g.compact(ctx, g.Members[g.random.IntN(len(g.Members))])
			}
			for _, i := range g.random.Perm(len(g.Members))[:1+g.random.IntN(len(g.Members))] {
				g.powerOff(g.Members[i])
			}
		})
		g.up()
	}
	g.soundFiles()
}

// A disk fails under a member that goes on running. It ends, and until then confirms nothing more.
func TestDeadDisk(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Skip("disks of the members' own need root")
	}
	g := start(t, 1)
	m := g.Members[0]
	client, err := m.Client()
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	if err := g.disks[m].CutPower(); err != nil {
		t.Fatal(err)
	}
	for end := time.Now().Add(readyWithin); m.Running(); {
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		_, err := client.Put(ctx, "after", "x")
		cancel()
		if err == nil {
			t.Fatal("a write was confirmed that no disk has")
		}
		if time.Now().After(end) {
			t.Fatal("the member still runs")
		}
	}
	g.powerOff(m)
	g.up()
}

// One, two or all three disks are full for a while, under load.
func TestFullDisks(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Skip("disks of the members' own need root")
	}
	g := start(t, 3)
	g.ledger.Pause = bulkPause
	for range *cycles {
		g.during(bulkBytes, func(ctx context.Context) {
			full := g.random.Perm(3)[:1+g.random.IntN(3)]
			for _, i := range full {
				if err := g.disks[g.Members[i]].Fill(0); err != nil {
					g.Error(err)
				}
			}
			// The members look at their space every five seconds.
			time.Sleep(time.Duration(6000+g.random.IntN(4000)) * time.Millisecond)
			for _, i := range full {
				if err := g.disks[g.Members[i]].Empty(); err != nil {
					g.Error(err)
				}
			}
		})
		g.up()
		g.awaitRoom()
		g.compact(g.Context(), g.Members[0])
	}
	g.soundFiles()
}

func (g *group) awaitRoom() {
	g.Helper()
	ctx, cancel := context.WithTimeout(g.Context(), readyWithin)
	defer cancel()
	if err := g.WaitNoAlarm(ctx); err != nil {
		g.Fatal(err)
	}
}

// A member ends at every labelled step of its work on the disk, and its disk forgets what was not synced.
func TestFailPoints(t *testing.T) {
	if subject, err := cluster.FromEnvironment(); err != nil || subject.Kind != cluster.Atoll {
		t.Skipf("only atoll has labelled steps: %v", err)
	}
	labels, err := crash.Labels()
	if err != nil {
		t.Fatal(err)
	}
	for _, name := range labels {
		if !strings.Contains(name, *label) {
			continue
		}
		t.Run(name, func(t *testing.T) {
			g := start(t, 3) // of its own: what is written for all labels would leave no room for a snapshot
			if !g.failPoint(name, 1) {
				t.Fatal("nothing is known of a crash there: give the member work that goes by")
			}
			for count := 2; count <= min(*cycles, 3); count++ {
				if !g.failPoint(name, count) {
					t.Logf("not reached %d times", count)
					break
				}
			}
			g.soundFiles()
		})
	}
}

// failPoint lets one member fall behind and start anew with a fail point, gives it every kind of work, and reports whether it got there.
func (g *group) failPoint(label string, count int) (reached bool) {
	g.Helper()
	target := g.Members[g.random.IntN(3)]
	var other *cluster.Member
	for _, m := range g.Members {
		if m != target {
			other = m
		}
	}
	if err := target.Kill(); err != nil {
		g.Fatal(err)
	}
	if strings.HasPrefix(label, "datastore:repair") {
		g.loseState(target)
	}
	if strings.Contains(label, "install") || strings.Contains(label, "received") || strings.Contains(label, "release") {
		g.outrunLog(other)
	}
	g.ledger.Pause = bulkPause
	g.during(bulkBytes, func(ctx context.Context) {
		time.Sleep(time.Second)
		g.compact(ctx, other)
		if err := target.Start("--crash-at", fmt.Sprintf("%s:%d", label, count)); err != nil {
			g.Fatal(err)
		}
		deadline := time.After(12 * time.Second)
		if count == 1 { // only this one must be reached, also on a busy host
			deadline = time.After(time.Minute)
		}
		for turn := 0; ; turn++ {
			select {
			case <-target.Exited():
				reached = true
				return
			case <-deadline:
				return
			case <-time.After(500 * time.Millisecond):
			}
			g.compact(ctx, other)
			g.work(ctx, label, target, other, turn)
		}
	})
	g.powerOff(target)
	if strings.HasPrefix(label, "datastore:repair") {
		g.awaitRepair(target)
	}
	g.up()
	return reached
}

// outrunLog writes more than a leader keeps for slow members, so that a member that is down needs a snapshot.
func (g *group) outrunLog(through *cluster.Member) {
	g.Helper()
	ctx, cancel := context.WithTimeout(g.Context(), readyWithin)
	defer cancel()
	client, err := through.Client()
	if err != nil {
		g.Fatal(err)
	}
	defer client.Close()
	value := strings.Repeat("x", 1<<20)
	for written := 0; written < 40; {
		try, stop := context.WithTimeout(ctx, 5*time.Second)
		_, err := client.Put(try, "bulk/behind", value) // fails while the others replace a leader that was killed
		stop()
		switch {
		case err == nil:
			written++
		case ctx.Err() != nil:
			g.Fatal(err)
		}
	}
}

// loseState removes the state of a member that does not run, but for its log: it has to fetch it from another one.
func (g *group) loseState(m *cluster.Member) {
	g.Helper()
	files, err := filepath.Glob(filepath.Join(m.DataDir(), "state.db*"))
	for _, file := range files {
		err = errors.Join(err, os.Remove(file))
	}
	if err != nil || len(files) == 0 {
		g.Fatalf("remove the state of %s: %d files, %v", m.Name, len(files), err)
	}
}

// awaitRepair starts a member whose data has to be fetched from another one, and notes that this was meant.
func (g *group) awaitRepair(m *cluster.Member) {
	g.Helper()
	err := m.Start()
	ctx, cancel := context.WithTimeout(g.Context(), readyWithin)
	defer cancel()
	if err := errors.Join(err, g.WaitReady(ctx, m)); err != nil {
		g.Fatal(err)
	}
	repairs, err := m.Repairs()
	if err != nil || repairs == g.repairs[m] {
		g.Fatalf("%s lost its state and did not fetch it anew: %v", m.Name, err)
	}
	g.repairs[m] = repairs
}

// work gives a member what makes it pass a label that load alone does not.
func (g *group) work(ctx context.Context, label string, target, other *cluster.Member, turn int) {
	client, err := target.Client()
	if err != nil {
		return
	}
	defer client.Close()
	ctx, cancel := context.WithTimeout(ctx, 8*time.Second)
	defer cancel()
	switch {
	case label == "state:vacuum" && turn%8 == 0:
		// More than the space in the file that is not worth giving back.
		bulk(ctx, client, 50)
	case label == "state:vacuum" && turn%8 == 1: // the writes may have used up their turn's time
		_, _ = client.Delete(ctx, "bulk/", clientv3.WithPrefix())
	case strings.Contains(label, "defragment"):
		_, _ = client.Defragment(ctx, target.URL())
	case label == "group:snapshot:make": // lead somebody who is far behind
		g.lead(ctx, target)
		if leader, err := g.Leader(ctx); err != nil || leader != target {
			return // it leads at the next turn
		}
		_ = other.Kill()
		bulk(ctx, client, 20) // more than a leader keeps in memory for slow members
		_ = other.Start()
		select {
		case <-target.Exited():
		case <-ctx.Done():
		}
	case strings.HasPrefix(label, "state:snapshot"):
		if resp, err := client.Snapshot(ctx); err == nil {
			buffer := make([]byte, 1<<20)
			for err == nil {
				_, err = resp.Read(buffer)
			}
		}
	}
}

// bulk writes so many MiB beside the ledger.
func bulk(ctx context.Context, client *clientv3.Client, count int) {
	value := strings.Repeat("x", 1<<20)
	for i := range count {
		if _, err := client.Put(ctx, fmt.Sprintf("bulk/%d", i), value); err != nil {
			return // the member has ended, as it should
		}
	}
}

// lead makes a member the leader if that can be had.
func (g *group) lead(ctx context.Context, m *cluster.Member) {
	status, err := m.Status(ctx)
	if err != nil {
		return
	}
	leader, err := g.Leader(ctx)
	if err != nil || leader == m {
		return
	}
	client, err := leader.Client()
	if err != nil {
		return
	}
	defer client.Close()
	_, _ = client.MoveLeader(ctx, status.Header.MemberId)
}

// beginning is where the random choices begin.
func beginning() uint64 {
	if *seed == 0 {
		return uint64(time.Now().UnixNano())
	}
	return *seed
}
