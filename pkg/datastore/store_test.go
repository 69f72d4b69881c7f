package datastore_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/pkg/datastore"
	"github.com/atollhq/atoll/pkg/network/porttest"
)

func TestGroupOfOne(t *testing.T) {
	n := cluster(t, 1)[0]
	n.put("/a", "1")
	info, err := os.Stat(filepath.Join(n.dir, "s"))
	if err != nil || info.Mode().Perm() != 0o600 {
		t.Errorf("socket: %v, %v", info.Mode(), err)
	}
	n.stop()
	n.start()
	n.awaitReady()
	n.want("/a", "1")
}

// A member that was killed has in its file what was flushed some seconds ago; the rest is in its log. It must not answer with less than it had
// acknowledged, not even to those who ask for no more than its own state.
func TestAnswersNothingOlderThanItsLog(t *testing.T) {
	n := cluster(t, 1)[0]
	const count = 200
	for i := range count {
		n.put("/a", fmt.Sprint(i))
	}
	killed := &node{t: t, name: n.name, dir: t.TempDir(), peer: porttest.Reserve(t).String(), words: n.words}
	if err := copyMember(n.dir, killed.dir); err != nil {
		t.Fatal(err)
	}
	killed.adjust = func(c *datastore.Config) {
		c.FailPoint = func(label string) {
			if strings.HasPrefix(label, "group:apply:") {
				time.Sleep(300 * time.Millisecond) // so that answers could come before the log is applied
			}
		}
	}
	killed.start()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	for {
		answer, err := killed.client.Get(ctx, "/a", clientv3.WithSerializable())
		if err == nil {
			if got := answer.Header.Revision; got < count-1 { // the log learns with the next entry that the last one is committed
				t.Errorf("its first answer is of revision %d, it had acknowledged %d writes", got, count)
			}
			return
		}
		if ctx.Err() != nil {
			t.Fatal(err)
		}
	}
}

// copyMember copies what a member has on its disk at a moment, without what it has only in memory.
func copyMember(from, to string) error {
	if err := os.CopyFS(filepath.Join(to, "log"), os.DirFS(filepath.Join(from, "log"))); err != nil {
		return err
	}
	files, err := filepath.Glob(filepath.Join(from, "*"))
	if err != nil {
		return err
	}
	for _, file := range files {
		info, err := os.Stat(file)
		if err != nil || !info.Mode().IsRegular() {
			continue
		}
		data, err := os.ReadFile(file)
		if err == nil {
			err = os.WriteFile(filepath.Join(to, filepath.Base(file)), data, 0o600)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// TestGroupGoesOnWithoutAFew: of three members one can be lost, of five two, and the leader may be among them.
func TestGroupGoesOnWithoutAFew(t *testing.T) {
	for _, size := range []int{3, 5} {
		t.Run(fmt.Sprint(size, " members"), func(t *testing.T) { goesOnWithoutAFew(t, size) })
	}
}

func goesOnWithoutAFew(t *testing.T, size int) {
	nodes := cluster(t, size)
	for i, n := range nodes {
		n.put(fmt.Sprintf("/k%d", i), n.name)
	}
	for _, n := range nodes {
		for i, writer := range nodes {
			n.want(fmt.Sprintf("/k%d", i), writer.name)
		}
	}
	for range size / 2 {
		leaderOf(t, nodes).stop()
	}
	for _, n := range nodes {
		if !n.stopped {
			n.awaitReady() // a write that is on its way to a leader that stops may be lost
			n.put("/after", n.name)
			n.want("/after", n.name)
		}
	}
	for _, n := range nodes {
		if n.stopped {
			n.start()
			n.awaitReady()
		}
		n.want("/k0", "n1")
	}
}

// What depends on the leader asks it so: who leads, whether that still holds, who was heard.
func TestLeading(t *testing.T) {
	nodes := cluster(t, 3)
	leader := leaderOf(t, nodes)
	term, leading := leader.store.Leading()
	if !leading || term == 0 {
		t.Fatalf("the leader says of itself: term %d, leading %v", term, leading)
	}
	for _, n := range nodes {
		if err := n.store.Confirm(t.Context()); err != nil {
			t.Errorf("%s confirms: %v", n.name, err)
		}
		id := n.store.Status().Group.ID
		ago, known := leader.store.Heard(id)
		if want := n != leader; known != want || ago > 5*time.Second {
			t.Errorf("the leader has heard %s %s ago, %v; want %v", n.name, ago, known, want)
		}
		if _, known := n.store.Heard(leader.store.Status().Group.ID); known {
			t.Errorf("%s knows who was heard without leading, or of itself", n.name)
		}
	}
	if err := leader.store.TransferLeader(t.Context()); err != nil {
		t.Fatal(err)
	}
	if _, leading := leader.store.Leading(); leading {
		t.Error("it leads after it has handed over")
	}
	next := leaderOf(t, nodes)
	if now, _ := next.store.Leading(); now <= term {
		t.Errorf("the next term is %d after %d", now, term)
	}
	for _, n := range nodes { // no majority is left
		if n != next {
			n.stop()
		}
	}
	ctx, cancel := context.WithTimeout(t.Context(), time.Second)
	defer cancel()
	if err := next.store.Confirm(ctx); err == nil {
		t.Error("confirmed without a majority")
	}
}

// TestSlowDiskDoesNotLead: a leader whose disk is much slower than another one gives leadership away.
func TestSlowDiskDoesNotLead(t *testing.T) {
	nodes := cluster(t, 3)
	slow := leaderOf(t, nodes)
	var delay atomic.Int64
	slowDown := func(c *datastore.Config) {
		c.Election = time.Minute // a write that outlasts this would trigger the stuck-write rule instead
		c.FailPoint = func(label string) {
			if label == "group:log:save:before" {
				time.Sleep(time.Duration(delay.Swap(0)))
			}
		}
	}
	logged := make(listener, 1000)
	for _, n := range nodes {
		n.stop()
		n.adjust = func(c *datastore.Config) {
			if c.SlowDiskAfter = 500 * time.Millisecond; n == slow {
				slowDown(c)
			}
		}
		n.log = slog.New(slog.NewTextHandler(io.MultiWriter(t.Output(), logged), nil))
		n.start()
		n.awaitReady()
	}
	decided := false // a busy machine causes elections too, so a new leader alone proves nothing
	for began := time.Now(); ; time.Sleep(20 * time.Millisecond) {
		leader, own := leaderOf(t, nodes), slow.store.Status().Group
		for len(logged) > 0 {
			decided = strings.Contains(<-logged, "the leader's disk is slow") || decided
		}
		switch {
		case decided && leader != slow:
			return
		case time.Since(began) > 2*time.Minute:
			t.Fatalf("a member has asked for the lead: %v; the slow one's status: %+v", decided, own)
		case leader != slow:
			_, _ = leader.client.MoveLeader(t.Context(), own.ID) // repeated until the transfer succeeds
			continue
		}
		// The rule compares disks, and on a busy machine the real one is slow too.
		target := 150 * time.Millisecond
		for _, n := range nodes {
			if n != slow {
				target = max(target, 6*n.store.Status().Group.SyncP99)
			}
		}
		if own.SyncP99 >= target {
			continue
		}
		delay.Store(int64(target))
		// Writes make the disks measurable. One that meets a change of leader may get no answer, as with etcd.
		_, err := slow.client.Put(t.Context(), "/a", "1")
		if err != nil && !errors.Is(err, rpctypes.ErrTimeout) && !errors.Is(err, rpctypes.ErrNoLeader) {
			t.Fatalf("put /a through %s: %v", slow.name, err)
		}
	}
}

func TestGrowsShrinksAndRefusesTheRemoved(t *testing.T) {
	nodes := cluster(t, 1)
	nodes[0].put("/a", "1")
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	var ids []uint64
	for i := 2; i <= 3; i++ {
		n := &node{t: t, name: fmt.Sprintf("n%d", i), dir: t.TempDir(), peer: porttest.Reserve(t).String(), join: true}
		n.words = nodes[0].words + "," + n.name + "=" + n.peer
		added, err := nodes[0].client.MemberAddAsLearner(ctx, []string{"http://" + n.peer})
		if err != nil {
			t.Fatalf("add %s: %v", n.name, err)
		}
		ids = append(ids, added.Member.ID)
		n.start()
		nodes = append(nodes, n)
		for {
			if _, err = nodes[0].client.MemberPromote(ctx, added.Member.ID); err == nil {
				break
			}
			if ctx.Err() != nil {
				t.Fatalf("promote %s: %v", n.name, err)
			}
			time.Sleep(50 * time.Millisecond)
		}
		n.awaitReady()
		n.want("/a", "1")
	}
	leaderOf(t, nodes)
	if _, err := nodes[0].client.MemberRemove(ctx, ids[1]); err != nil {
		t.Fatalf("remove: %v", err)
	}
	select {
	case err := <-nodes[2].ended:
		nodes[2].stopped = true
		if err == nil || remedy.Of(err) == "" {
			t.Errorf("the removed member ended with %v", err)
		}
	case <-time.After(time.Minute):
		t.Error("the removed member still runs")
	}
	nodes[0].put("/b", "2")
	nodes[1].want("/b", "2")
}

// TestReplacesADeadMember: a blank member votes in the place of one that is dead, in one change. When that one comes back it has no vote, and works.
func TestReplacesADeadMember(t *testing.T) {
	nodes := cluster(t, 3)
	leader := leaderOf(t, nodes)
	dead := nodes[0]
	if dead == leader {
		dead = nodes[1]
	}
	gone := dead.store.Status().Group.ID
	dead.stop()
	leader.put("/a", "1")
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	fresh := &node{t: t, name: "n4", dir: t.TempDir(), peer: porttest.Reserve(t).String(), join: true}
	fresh.words = leader.words + ",n4=" + fresh.peer
	added, err := leader.client.MemberAddAsLearner(ctx, []string{"http://" + fresh.peer})
	if err != nil {
		t.Fatal(err)
	}
	fresh.start()
	for {
		replaced, err := leader.client.MemberPromote(datastore.InsteadOf(ctx, gone), added.Member.ID)
		if err == nil {
			if len(replaced.Members) != 4 {
				t.Errorf("members: %v", replaced.Members)
			}
			break
		}
		if ctx.Err() != nil {
			t.Fatalf("replace: %v", err)
		}
		time.Sleep(50 * time.Millisecond)
	}
	if s := leader.store.Status().Group; s.Voters != 3 || s.Reachable != 3 || leader.store.Removed(gone) {
		t.Errorf("after the replacement: %+v", s)
	}
	fresh.awaitReady()
	fresh.want("/a", "1")
	leader.put("/b", "2")
	dead.adjust = func(c *datastore.Config) { c.LearnersServe = true } // as in a site
	dead.start()
	dead.awaitReady()
	dead.want("/b", "2")
	for s := dead.store.Status().Group; !s.Learner || s.Leader == 0; s = dead.store.Status().Group {
		if ctx.Err() != nil {
			t.Fatalf("the one that came back: %+v", s)
		}
		time.Sleep(50 * time.Millisecond)
	}
}

func TestDamagedDataIsFetchedAnew(t *testing.T) {
	nodes := cluster(t, 3)
	for i := range 50 {
		nodes[0].put(fmt.Sprintf("/k%d", i), strings.Repeat("x", 2000))
	}
	broken := nodes[1]
	broken.stop()
	nodes[0].put("/while-away", "1")
	file := filepath.Join(broken.dir, "state.db")
	data, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	for i := 4096; i < len(data); i += 100 {
		data[i] ^= 0xff
	}
	if err := os.WriteFile(file, data, 0o600); err != nil {
		t.Fatal(err)
	}
	broken.start()
	broken.awaitReady()
	broken.want("/while-away", "1")
	broken.want("/k49", strings.Repeat("x", 2000))
	if aside, _ := filepath.Glob(filepath.Join(broken.dir, "damaged-*", "state.db")); len(aside) != 1 {
		t.Errorf("the damaged file was not kept: %v", aside)
	}
	broken.stop()
	if err := os.Remove(file); err != nil {
		t.Fatal(err)
	}
	broken.start() // and a lost one
	broken.awaitReady()
	broken.want("/while-away", "1")
}

func TestDamagedLoneMemberIsKeptAsItIs(t *testing.T) {
	for _, row := range []struct {
		name   string
		damage func([]byte) []byte
	}{
		{"garbage in the header", func(b []byte) []byte { copy(b, "this is no database"); return b }},
		{"garbage in the middle", func(b []byte) []byte {
			for i := 4096; i < len(b); i++ {
				b[i] = 0xa5
			}
			return b
		}},
		{"cut in half", func(b []byte) []byte { return b[:len(b)/2] }},
	} {
		t.Run(row.name, func(t *testing.T) {
			n := cluster(t, 1)[0]
			n.put("/a", strings.Repeat("x", 20000))
			n.stop()
			file := filepath.Join(n.dir, "state.db")
			good, err := os.ReadFile(file)
			if err != nil {
				t.Fatal(err)
			}
			bad := row.damage(good)
			if err := os.WriteFile(file, bad, 0o600); err != nil {
				t.Fatal(err)
			}
			n.start()
			select {
			case err := <-n.ended:
				n.stopped = true
				if !errors.Is(err, datastore.ErrDamaged) || remedy.Of(err) == "" {
					t.Errorf("ended with %v, want ErrDamaged and a remedy", err)
				}
			case <-time.After(time.Minute):
				t.Fatal("runs on damaged data")
			}
			if after, err := os.ReadFile(file); err != nil || string(after) != string(bad) {
				t.Errorf("the file was changed (%v)", err)
			}
		})
	}
}

func TestBlankMemberDoesNotTakeItsOldID(t *testing.T) {
	nodes := cluster(t, 3)
	nodes[0].put("/a", "1")
	time.Sleep(300 * time.Millisecond) // addresses are told in the background
	nodes[2].stop()
	nodes[2].dir = t.TempDir()
	nodes[2].start()
	select {
	case err := <-nodes[2].ended:
		nodes[2].stopped = true
		if !errors.Is(err, datastore.ErrUsedID) || remedy.Of(err) == "" {
			t.Errorf("ended with %v, want ErrUsedID and a remedy", err)
		}
	case <-time.After(time.Minute):
		t.Error("a member that lost its disk runs under its old id")
	}
}

func TestLastSurvivor(t *testing.T) {
	nodes := cluster(t, 3)
	nodes[0].put("/long", long)
	nodes[0].put("/a", "1")
	for _, n := range nodes {
		n.want("/a", "1")
	}
	before, err := nodes[0].client.Get(context.Background(), "/a")
	if err != nil {
		t.Fatal(err)
	}
	for _, n := range nodes {
		n.stop()
	}
	for _, mark := range []string{"unequal", "rotten"} { // it was to fetch its data from the others, who are gone
		if err := os.WriteFile(filepath.Join(nodes[0].dir, mark), nil, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	losePage(t, nodes[0].dir) // and has not all of it
	said, err := datastore.Recover(context.Background(), nodes[0].dir)
	if err != nil || !strings.Contains(said, "group of one") {
		t.Fatalf("%q, %v", said, err)
	}
	nodes[0].start()
	nodes[0].awaitReady()
	nodes[0].want("/a", "1")
	after, err := nodes[0].client.Get(context.Background(), "/a")
	if err != nil || after.Header.Revision < before.Header.Revision+datastore.RevisionBump || after.Header.ClusterId == before.Header.ClusterId {
		t.Errorf("header was %v, is %v, %v", before.Header, after.Header, err)
	}
	nodes[1].start() // an old member must not disturb the new group
	nodes[0].put("/b", "2")
	nodes[0].want("/b", "2")
}

func TestSaveAndRestore(t *testing.T) {
	ctx := context.Background()
	n := cluster(t, 1)[0]
	n.put("/a", "1")
	r, err := n.client.Snapshot(ctx)
	if err != nil {
		t.Fatal(err)
	}
	file := filepath.Join(t.TempDir(), "saved")
	out, err := os.Create(file)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := out.ReadFrom(r); err != nil {
		t.Fatal(err)
	}
	_ = out.Close()
	if err := datastore.CheckSnapshot(ctx, file); err != nil {
		t.Fatal(err)
	}
	again := &node{t: t, name: "m", dir: filepath.Join(t.TempDir(), "new"), peer: porttest.Reserve(t).String()}
	again.words = "m=" + again.peer
	revision, err := datastore.Restore(ctx, again.dir, file, "m", "http://"+again.peer)
	if err != nil || revision < datastore.RevisionBump {
		t.Fatalf("revision %d, %v", revision, err)
	}
	if _, err := datastore.Restore(ctx, again.dir, file, "m", "http://"+again.peer); err == nil || remedy.Of(err) == "" {
		t.Errorf("restored over a datastore: %v", err)
	}
	again.start()
	again.awaitReady()
	again.want("/a", "1")
	again.put("/b", "2")
	again.stop()
	again.start() // what is left of the restore does not take part any more
	again.awaitReady()
	again.want("/b", "2")

	data, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	for name, bad := range map[string][]byte{"cut": data[:len(data)-100], "changed": append([]byte("y"), data[1:]...)} {
		if err := os.WriteFile(file, bad, 0o600); err != nil {
			t.Fatal(err)
		}
		if _, err := datastore.Restore(ctx, filepath.Join(t.TempDir(), "x"), file, "m", ""); err == nil {
			t.Errorf("a snapshot that is %s was restored", name)
		}
	}
}

func TestWithoutQuorum(t *testing.T) {
	t.Parallel() // mostly waits for timers
	nodes := cluster(t, 3)
	nodes[0].put("/a", "1")
	nodes[1].stop()
	nodes[2].stop()
	ctx, cancel := context.WithTimeout(context.Background(), 3*time.Second)
	defer cancel()
	if _, err := nodes[0].client.Put(ctx, "/b", "2"); err == nil {
		t.Error("a write without a majority was acknowledged")
	}
	if _, err := nodes[0].client.Get(ctx, "/a"); err == nil {
		t.Error("a linearizable read without a majority was answered")
	}
	got, err := nodes[0].client.Get(context.Background(), "/a", clientv3.WithSerializable())
	if err != nil || len(got.Kvs) != 1 {
		t.Errorf("serializable read: %v, %v", got, err)
	}
	if trouble := nodes[0].store.Trouble(); len(trouble) == 0 || !strings.Contains(trouble[0].Error(), "1 of 3") || remedy.Of(trouble[0]) == "" {
		t.Errorf("trouble: %q", trouble)
	}
	nodes[0].stop()
	nodes[0].adjust = func(c *datastore.Config) { c.DegradedAfter = 500 * time.Millisecond }
	nodes[0].start()
	if err := nodes[0].store.Degraded(); err != nil {
		t.Errorf("degraded at once: %v", err)
	}
	nodes[0].awaitReady() // by policy it reads what it has
	nodes[0].want("/a", "1")
	watching, stop := context.WithTimeout(clientv3.WithRequireLeader(t.Context()), time.Minute) // as the API server does
	defer stop()
	if first, ok := <-nodes[0].client.Watch(watching, "/a", clientv3.WithRev(1)); !ok || len(first.Events) != 1 {
		t.Errorf("a watch that asks for a leader got %+v", first)
	}
	if err := nodes[0].store.Degraded(); err == nil || !strings.Contains(err.Error(), "what is read may be old") || !strings.Contains(remedy.Of(err), "member recover") {
		t.Errorf("degraded: %v", err)
	}
	nodes[0].stop()
	nodes[0].adjust = func(c *datastore.Config) { c.DegradedAfter, c.Fresh = 500*time.Millisecond, true }
	nodes[0].start() // never heard of a leader: there is nothing to read
	fresh, cancelFresh := context.WithTimeout(t.Context(), 2*time.Second)
	defer cancelFresh()
	if _, err := nodes[0].client.Get(fresh, "/a"); err == nil {
		t.Error("a member that never had a leader answers")
	}
	nodes[1].start()
	nodes[1].awaitReady()
	nodes[1].stop()
	nodes[0].awaitReady() // now it had one
}
