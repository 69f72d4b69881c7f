package datastore_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/atollhq/atoll/internal/checktest"
	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/pkg/datastore"
	"github.com/atollhq/atoll/pkg/datastore/group"
	"github.com/atollhq/atoll/pkg/datastore/state"
	"github.com/atollhq/atoll/pkg/network/porttest"
)

// flipBit changes one bit of a value in the file of a member that does not run.
func flipBit(t *testing.T, dir, value string) {
	t.Helper()
	file := filepath.Join(dir, "state.db")
	data, err := os.ReadFile(file)
	at := bytes.Index(data, []byte(value))
	if err != nil || at < 0 {
		t.Fatalf("the value is not in the file: %v", err)
	}
	data[at] ^= 1
	if err := os.WriteFile(file, data, 0o600); err != nil {
		t.Fatal(err)
	}
}

// long is a value that takes several pages of the file.
var long = strings.Repeat("x", 10000) + "in the middle of it" + strings.Repeat("x", 10000)

// losePage makes a page in the middle of the long value empty, as a disk does that gives up a sector.
func losePage(t *testing.T, dir string) {
	t.Helper()
	const page = 4096
	file := filepath.Join(dir, "state.db")
	data, err := os.ReadFile(file)
	at := bytes.Index(data, []byte("in the middle of it")) / page * page
	if err != nil || at <= 0 {
		t.Fatalf("the value is not in the file: %v", err)
	}
	clear(data[at : at+page])
	if err := os.WriteFile(file, data, 0o600); err != nil {
		t.Fatal(err)
	}
}

// awaitEnd waits for a member to end by itself.
func (n *node) awaitEnd(want error) {
	n.t.Helper()
	select {
	case err := <-n.ended:
		n.stopped = true
		_ = n.client.Close()
		if !errors.Is(err, want) || remedy.Of(err) == "" {
			n.t.Fatalf("%s ended with %v, want %v and a remedy", n.name, err, want)
		}
	case <-time.After(30 * time.Second):
		n.t.Fatalf("%s still runs", n.name)
	}
}

// TestRottenValueIsFetchedAnew: a start does not look at values. The first who asks for a damaged one gets an error, and the member has it given anew.
func TestRottenValueIsFetchedAnew(t *testing.T) {
	nodes := cluster(t, 3)
	broken := nodes[1]
	nodes[0].put("/good", "good")
	nodes[0].put("/bad", "a value that rots")
	broken.want("/bad", "a value that rots")
	broken.stop()
	flipBit(t, broken.dir, "a value that rots")
	broken.start()
	broken.awaitReady()
	if got, err := broken.client.Get(t.Context(), "/bad"); err == nil || !strings.Contains(err.Error(), "/bad") {
		t.Errorf("the damaged value: %v, %v", got, err)
	}
	broken.want("/good", "good")
	broken.awaitEnd(datastore.ErrDamaged)
	broken.start()
	broken.awaitReady()
	broken.want("/bad", "a value that rots")
	if err := broken.store.Status().State.Damage; err != nil {
		t.Errorf("after the repair: %v", err)
	}
	// A start notices when a page of a long value is gone.
	nodes[0].put("/long", long)
	broken.want("/long", long)
	broken.stop()
	losePage(t, broken.dir)
	broken.start()
	broken.awaitReady()
	broken.want("/long", long)
}

// TestLoneMemberLivesWithARottenValue: nobody can give it anew, and everything else is sound.
func TestLoneMemberLivesWithARottenValue(t *testing.T) {
	t.Parallel() // mostly waits for timers
	t.Run("a short one", func(t *testing.T) {
		livesWithout(t, "a value that rots", func(dir string) { flipBit(t, dir, "a value that rots") })
	})
	t.Run("a long one", func(t *testing.T) { livesWithout(t, long, func(dir string) { losePage(t, dir) }) })
}

func livesWithout(t *testing.T, value string, rot func(dir string)) {
	n := cluster(t, 1)[0]
	n.put("/good", "good")
	n.put("/bad", value)
	n.stop()
	rot(n.dir)
	for range 2 { // also when it is started again
		n.start()
		n.awaitReady()
		if got, err := n.client.Get(t.Context(), "/bad"); err == nil || !strings.Contains(err.Error(), "/bad") {
			t.Fatalf("the damaged value: %v, %v", got, err)
		}
		ifBad := n.client.Txn(t.Context()).If(clientv3.Compare(clientv3.Value("/bad"), "=", "x")).Then(clientv3.OpPut("/good", "changed"))
		if got, err := ifBad.Commit(); err == nil || !strings.Contains(err.Error(), "/bad") {
			t.Fatalf("a transaction that depends on it: %v, %v", got, err)
		}
		n.put("/more", "1")
		n.want("/good", "good")
		if err := trySnapshot(t, n); err == nil || !strings.Contains(err.Error(), "/bad") {
			t.Errorf("a snapshot that nobody can restore: %v", err)
		}
		if trouble := n.store.Trouble(); len(trouble) == 0 || !strings.Contains(trouble[0].Error(), "/bad") || !strings.Contains(remedy.Of(trouble[0]), "restore a snapshot") {
			t.Errorf("trouble: %q", trouble)
		}
		n.stop()
	}
	n.start()
	n.awaitReady()
	n.put("/bad", "made again")
	n.want("/bad", "made again")
	got, err := n.client.Get(t.Context(), "/bad")
	if err != nil {
		t.Fatal(err)
	}
	if _, err := n.client.Compact(t.Context(), got.Header.Revision); err != nil {
		t.Fatal(err)
	}
	for deadline := time.Now().Add(30 * time.Second); ; time.Sleep(100 * time.Millisecond) { // the old row goes in the background
		err := trySnapshot(t, n)
		if err == nil {
			break
		}
		if time.Now().After(deadline) {
			t.Fatal(err)
		}
	}
	if trouble := n.store.Trouble(); len(trouble) > 0 {
		t.Errorf("all is well, and it says %q", trouble)
	}
}

func trySnapshot(t *testing.T, n *node) error {
	r, err := n.client.Snapshot(t.Context())
	if err == nil {
		_, err = io.Copy(io.Discard, r)
		_ = r.Close()
	}
	return err
}

// TestNobodyHasAllValues: each of three members has lost a part. They do not wait for one another for ever.
func TestNobodyHasAllValues(t *testing.T) {
	t.Parallel() // mostly waits for timers
	nodes := cluster(t, 3)
	nodes[0].put("/good", "good")
	nodes[0].put("/long", long)
	for _, n := range nodes {
		n.want("/long", long)
	}
	for _, n := range nodes {
		n.stop()
		losePage(t, n.dir)
		n.adjust = func(c *datastore.Config) { c.MendWithin = time.Second }
	}
	for _, n := range nodes {
		n.start()
	}
	var wg sync.WaitGroup
	for _, n := range nodes {
		wg.Go(func() {
			n.awaitEnd(datastore.ErrDamaged) // once, because the others might have it
			n.start()
			n.awaitReady()
		})
	}
	wg.Wait()
	for _, n := range nodes {
		n.want("/good", "good")
		if got, err := n.client.Get(t.Context(), "/long"); err == nil || !strings.Contains(err.Error(), "/long") {
			t.Errorf("the damaged value: %v, %v", got, err)
		}
	}
	nodes[0].put("/long", "made again")
	nodes[1].want("/long", "made again")
}

// TestTheOthersStartLater: power returns, and the member that has lost a part is the first to start. The others give it soon after they are there.
func TestTheOthersStartLater(t *testing.T) {
	nodes := cluster(t, 3)
	nodes[0].put("/long", long)
	first := nodes[2]
	first.want("/long", long)
	for _, n := range nodes {
		n.stop()
	}
	losePage(t, first.dir)
	first.adjust = func(c *datastore.Config) { c.MendWithin = time.Second }
	first.start()
	awaitFile(t, filepath.Join(first.dir, "state.db.damaged"), true)
	nodes[0].start()
	nodes[1].start()
	first.awaitEnd(datastore.ErrDamaged)
	first.start()
	first.awaitReady()
	first.want("/long", long)
}

// errPower is what ends a run at a fail point.
var errPower = errors.New("power is off")

// TestCrashDuringRepair ends a member at each step of a repair. The next start goes on with it.
func TestCrashDuringRepair(t *testing.T) {
	nodes := cluster(t, 3)
	broken := nodes[1]
	for i := range 20 {
		nodes[0].put(fmt.Sprintf("/k%d", i), "v")
	}
	for _, label := range []string{"fetched", "moved-aside", "placed"} {
		t.Run(label, func(t *testing.T) {
			broken.want("/k19", "v")
			broken.stop()
			data, err := os.ReadFile(filepath.Join(broken.dir, "state.db"))
			if err == nil {
				err = os.WriteFile(filepath.Join(broken.dir, "state.db"), data[:len(data)/2], 0o600)
			}
			if err != nil {
				t.Fatal(err)
			}
			var peers net.Listener
			broken.adjust = func(c *datastore.Config) {
				peers = c.Peers.Listener
				c.FailPoint = func(at string) {
					if at == "datastore:repair:"+label {
						panic(errPower)
					}
				}
			}
			broken.start()
			if err := <-broken.ended; !errors.Is(err, errPower) {
				t.Fatalf("ended with %v", err)
			}
			_ = broken.client.Close()
			_ = peers.Close()
			broken.adjust = nil
			nodes[0].put("/while-away", label)
			broken.start()
			broken.awaitReady()
			broken.want("/k0", "v")
			broken.want("/while-away", label)
		})
	}
}

// TestRepairRefusesAnOlderState: this member's log goes on from the snapshot with which it joined. The data of one that has just joined itself, and has
// nothing yet, would have it forget what it had confirmed.
func TestRepairRefusesAnOlderState(t *testing.T) {
	one := cluster(t, 1)[0]
	for i := range 50 {
		one.put(fmt.Sprintf("/k%d", i), "v")
	}
	var joiners []*node
	for i := 2; i <= 3; i++ {
		n := &node{t: t, name: fmt.Sprintf("n%d", i), dir: t.TempDir(), peer: porttest.Reserve(t).String(), join: true}
		n.words = one.words + "," + n.name + "=" + n.peer
		joiners = append(joiners, n)
	}
	two, blank := joiners[0], joiners[1]
	blank.words = two.words + "," + blank.name + "=" + blank.peer
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	if _, err := one.client.MemberAddAsLearner(ctx, []string{"http://" + two.peer}); err != nil {
		t.Fatal(err)
	}
	two.start()
	for two.store.Status().State.Keys < 50 {
		if ctx.Err() != nil {
			t.Fatal("the learner does not catch up")
		}
		time.Sleep(10 * time.Millisecond)
	}
	for {
		_, err := one.client.MemberPromote(ctx, two.store.Status().Group.ID)
		if err == nil {
			break
		}
		if ctx.Err() != nil {
			t.Fatal(err)
		}
		time.Sleep(10 * time.Millisecond)
	}
	two.awaitReady()
	added, err := one.client.MemberAddAsLearner(ctx, []string{"http://" + blank.peer})
	if err != nil {
		t.Fatal(err)
	}
	two.want("/k49", "v")
	one.stop()
	two.stop() // may have been handed the lead, and would send the blank member a snapshot
	self := state.Identity{ClusterID: added.Header.ClusterId, MemberID: added.Member.ID}
	if err := state.Init(ctx, blank.dir, self, added.Members, raftpb.ConfState{}); err != nil {
		t.Fatal(err)
	}
	blank.start() // it has learned who it is, and gets no data: nobody leads
	for !blank.store.Status().Serving {
		if ctx.Err() != nil {
			t.Fatal("the blank member does not begin")
		}
		time.Sleep(10 * time.Millisecond)
	}
	if err := os.Remove(filepath.Join(two.dir, "state.db")); err != nil {
		t.Fatal(err)
	}
	var fetched atomic.Int32
	two.adjust = func(c *datastore.Config) {
		c.FailPoint = func(at string) {
			if at == "datastore:repair:fetched" {
				fetched.Add(1)
			}
		}
	}
	two.start()
	for fetched.Load() < 2 { // the first one was refused, then
		if ctx.Err() != nil {
			t.Fatal("nothing is fetched from the blank member")
		}
		time.Sleep(10 * time.Millisecond)
	}
	if _, err := os.Stat(filepath.Join(two.dir, "state.install")); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("the data of the blank member was taken: %v", err)
	}
	if trouble := two.store.Trouble(); len(trouble) != 1 || !errors.Is(trouble[0], datastore.ErrDamaged) || remedy.Of(trouble[0]) == "" {
		t.Errorf("trouble while it waits: %q", trouble)
	}
	one.start()
	two.awaitReady()
	two.want("/k49", "v")
}

// TestHealthWithAFullDisk: one disk of three that is full stops nobody. Two do.
func TestHealthWithAFullDisk(t *testing.T) {
	nodes := cluster(t, 3)
	for i, full := range nodes[1:] {
		full.stop()
		full.adjust = func(c *datastore.Config) { c.QuotaBytes = 1 }
		full.start()
		full.awaitReady()
		deadline := time.Now().Add(time.Minute)
		for len(nodes[0].store.Status().Alarms) != i+1 {
			if time.Now().After(deadline) {
				t.Fatalf("alarms: %v", nodes[0].store.Status().Alarms)
			}
			time.Sleep(10 * time.Millisecond)
		}
		err := nodes[0].store.Health(t.Context())
		_, refused := nodes[0].client.Put(t.Context(), "/a", "1")
		if (err == nil) != (i == 0) || (refused == nil) != (i == 0) {
			t.Errorf("%d of 3 disks are full: health %v, a write %v", i+1, err, refused)
		}
	}
}

// Somebody began to make a member the last survivor, and it turns out that the others live: it goes on with them, and has nothing that they never committed.
func TestARecoveryIsAbandoned(t *testing.T) {
	nodes := cluster(t, 3)
	nodes[1].put("/a", "1")
	n := nodes[0]
	n.want("/a", "1")
	groupOf := func() uint64 {
		id, err := datastore.GroupOf(n.dir)
		if err != nil {
			t.Fatal(err)
		}
		return id
	}
	before := groupOf()
	for name, left := range map[string]func(){
		"stopped at once": func() {},
		"stopped after the log was applied": func() {
			st, err := state.Open(t.Context(), state.Config{Dir: n.dir}, testLog(t, n.name))
			if err != nil {
				t.Fatal(err)
			}
			index, term := st.Applied()
			put := &etcdserverpb.PutRequest{Key: []byte("/never"), Value: []byte("committed")}
			_, err = st.Apply([]state.Command{{Index: index + 1, Term: term, Request: &etcdserverpb.InternalRaftRequest{Put: put}}})
			if err := errors.Join(err, st.Close(t.Context())); err != nil {
				t.Fatal(err)
			}
		},
		"its data is damaged": func() {
			if err := os.WriteFile(filepath.Join(n.dir, "state.db"), []byte("rubbish"), 0o600); err != nil {
				t.Fatal(err)
			}
		},
	} {
		n.stop()
		interruptRecovery(t, n.dir)
		left()
		if back, err := datastore.AbandonRecovery(t.Context(), n.dir, before); err != nil || !back {
			t.Fatalf("%s: %t, %v", name, back, err)
		}
		n.start()
		n.awaitReady()
		n.want("/a", "1")
		if got, err := n.client.Get(t.Context(), "/never"); err != nil || len(got.Kvs) > 0 || groupOf() != before {
			t.Errorf("%s: %v, %v, group %x", name, got, err, groupOf())
		}
	}
	n.stop()
	if _, err := datastore.Recover(t.Context(), n.dir); err != nil {
		t.Fatal(err)
	}
	if back, err := datastore.AbandonRecovery(t.Context(), n.dir, before); err != nil || back {
		t.Errorf("one that is through: %t, %v", back, err)
	}
}

// After a power cut the log's commit index may lag behind the state. A sole member has no peer to fetch its data from.
func TestSoleMemberStartsAfterAnAbandonedRecovery(t *testing.T) {
	n := cluster(t, 1)[0]
	n.put("/a", "1")
	groupID := n.store.Status().Group.ClusterID
	n.stop()
	logs := group.NewWAL(filepath.Join(n.dir, "log"), testLog(t, n.name))
	contents := checktest.Must(logs.Read())
	log := checktest.Must(logs.Open(contents.Snapshots[len(contents.Snapshots)-1]))
	*contents.HardState.Commit--
	checktest.NoError(t, errors.Join(log.Save(contents.HardState, nil), log.Close()))
	interruptRecovery(t, n.dir)
	if back, err := datastore.AbandonRecovery(t.Context(), n.dir, groupID); err != nil || !back {
		t.Fatalf("abandoned: %t, %v", back, err)
	}
	n.start()
	n.awaitReady()
	n.want("/a", "1")
}

// interruptRecovery begins a recovery that gets as far as the log, which cannot be read.
func interruptRecovery(t *testing.T, dir string) {
	t.Helper()
	log, aside := filepath.Join(dir, "log"), filepath.Join(dir, "aside")
	if err := errors.Join(os.Rename(log, aside), os.WriteFile(log, nil, 0o600)); err != nil {
		t.Fatal(err)
	}
	_, err := datastore.Recover(t.Context(), dir)
	if err == nil {
		t.Fatal("the recovery was not interrupted")
	}
	if _, planned := os.Stat(filepath.Join(dir, group.RecoveryName)); planned != nil {
		t.Fatalf("the recovery did not begin: %v", err)
	}
	if err := errors.Join(os.Remove(log), os.Rename(aside, log)); err != nil {
		t.Fatal(err)
	}
}

// TestRecoverySaysWhatIsMissing: the disks of the others may have it, and whoever reads that the group is complete empties them.
func TestRecoverySaysWhatIsMissing(t *testing.T) {
	n := cluster(t, 1)[0]
	n.put("/good", "good")
	n.put("/long", long)
	n.put("/short", "a value that rots")
	recovered := func() string {
		t.Helper()
		n.stop()
		said, err := datastore.Recover(t.Context(), n.dir)
		if err != nil {
			t.Fatal(err)
		}
		return said
	}
	if said := recovered(); strings.Contains(said, "lost") {
		t.Errorf("nothing is missing: %s", said)
	}
	flipBit(t, n.dir, "a value that rots")
	losePage(t, n.dir)
	for range 2 { // also when it is run again
		if said := recovered(); !strings.HasSuffix(said, "\n/long\n/short") || !strings.Contains(said, "values of 2 keys") || !strings.Contains(said, "state.db.damaged") {
			t.Errorf("two values are missing: %s", said)
		}
	}
}

// Who forgets to stop a member before its recovery finds it as it was, also after the next start.
func TestAMemberThatRunsIsNotRecovered(t *testing.T) {
	n := cluster(t, 1)[0]
	n.put("/a", "1")
	before, err := datastore.GroupOf(n.dir)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := datastore.Recover(t.Context(), n.dir); !errors.Is(err, state.ErrInUse) || remedy.Of(err) == "" {
		t.Errorf("%v; want %v, with a remedy", err, state.ErrInUse)
	}
	n.stop()
	n.start()
	n.awaitReady()
	n.want("/a", "1")
	if after, err := datastore.GroupOf(n.dir); err != nil || after != before {
		t.Errorf("group %x, %v; it was %x", after, err, before)
	}
}
