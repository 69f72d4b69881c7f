package group_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"sync"
	"testing"
	"testing/cryptotest"
	"testing/synctest"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/atollhq/atoll/pkg/datastore/group"
	"github.com/atollhq/atoll/pkg/datastore/state"
)

// The simulations run whole groups on a fake clock, with a fake disk that loses what was not synced and a network that loses, delays and cuts,
// while clients write and read and members crash, stop, come and go. Chance comes from a seed that is printed when a run fails. Scheduling is
// Go's, so a seed repeats what happens, but not always to the letter.
//
//	GROUP_SIM_RUNS=1000 GROUP_SIM_SEED=7 go test -run TestSimulation ./pkg/datastore/group

func fromEnv(t *testing.T, name string, otherwise int) int {
	s := os.Getenv(name)
	if s == "" {
		return otherwise
	}
	n, err := strconv.Atoi(s)
	if err != nil {
		t.Fatal(err)
	}
	return n
}

func TestSimulation(t *testing.T) {
	runs, first := fromEnv(t, "GROUP_SIM_RUNS", 40), fromEnv(t, "GROUP_SIM_SEED", 1)
	dir := t.TempDir()
	operations, events := 0, map[string]int{}
	for seed := first; seed < first+runs; seed++ {
		ok := t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) {
			cryptotest.SetGlobalRandom(t, uint64(seed))
			synctest.Test(t, func(t *testing.T) {
				w := newWorld(t, uint64(seed), filepath.Join(dir, fmt.Sprint(seed)))
				operations += w.run()
				for what, n := range w.events {
					events[what] += n
				}
			})
		})
		if !ok {
			break
		}
		_ = os.RemoveAll(filepath.Join(dir, fmt.Sprint(seed)))
	}
	t.Logf("%d operations, events %v", operations, events)
}

// world is one simulation.
type world struct {
	t       *testing.T
	rand    *rand.Rand // of the nemesis' goroutine
	dir     string
	net     *network
	record  *recorder
	applied *applied

	mu     sync.Mutex
	nodes  map[uint64]*node
	lastID uint64
	rules  rules
	events map[string]int
}

// rules is what the network and the disks do at present.
type rules struct {
	rand    *rand.Rand
	cut     func(from, to uint64) bool
	loss    float64
	delay   time.Duration // up to
	stall   float64       // share of disk writes that take long
	syncFor time.Duration // of others, up to
	pause   float64       // share of fail points at which a goroutine is paused
	crashAt string        // fail point at which a member loses power
}

// node is one member's box.
type node struct {
	w     *world
	id    uint64
	dir   string
	disk  *disk
	store *store
	// refilled: the state is another member's, and the log has not taken note of it.
	refilled bool
	verify   func(ctx context.Context, path string) (raftpb.SnapshotMetadata, error) // of received snapshots

	// guarded by world.mu
	group  *group.Group
	state  *fakeState
	cancel context.CancelFunc
	ended  chan struct{}
	err    error // with which it ended
	gone   bool  // removed for good
}

func newWorld(t *testing.T, seed uint64, dir string) *world {
	w := &world{t: t, rand: rand.New(rand.NewPCG(seed, 1)), dir: dir, net: newNetwork(), record: newRecorder(),
		applied: &applied{chain: map[uint64]uint64{}}, nodes: map[uint64]*node{}, events: map[string]int{}}
	w.rules = rules{rand: rand.New(rand.NewPCG(seed, 2)), delay: 2 * time.Millisecond, syncFor: 2 * time.Millisecond}
	w.net.setFate(w.fate)
	n := 3
	switch seed % 10 {
	case 0:
		n = 1
	case 1:
		n = 5
	case 2:
		n = 2
	}
	var ids []uint64
	for i := range n {
		ids = append(ids, uint64(i+1))
	}
	for _, id := range ids {
		w.newNode(id, ids)
	}
	return w
}

// newNode makes a box with an empty member; voters nil: a joiner.
func (w *world) newNode(id uint64, voters []uint64) *node {
	w.lastID = max(w.lastID, id)
	c := &content{Identity: state.Identity{ClusterID: clusterID, MemberID: id}, Keys: map[string]string{}, Members: map[uint64]*pb.Member{}, Removed: map[uint64]bool{}}
	c.Conf.Voters = voters
	for _, v := range voters {
		c.Members[v] = &pb.Member{ID: v}
	}
	n := &node{w: w, verify: verifyContent, id: id, dir: filepath.Join(w.dir, fmt.Sprint(id)), store: &store{synced: c},
		disk: &disk{rand: rand.New(rand.NewPCG(id, 3)), slow: w.syncTime}}
	if err := os.MkdirAll(n.dir, 0o700); err != nil {
		w.t.Fatal(err)
	}
	w.mu.Lock()
	w.nodes[id] = n
	w.mu.Unlock()
	return n
}

func (w *world) fate(from, to uint64, m *raftpb.Message) fate {
	w.mu.Lock()
	defer w.mu.Unlock()
	r := &w.rules
	if r.cut != nil && r.cut(from, to) || r.rand.Float64() < r.loss {
		return fate{drop: true}
	}
	return fate{delay: 1 + time.Duration(r.rand.Int64N(int64(r.delay)))}
}

func (w *world) syncTime() time.Duration {
	w.mu.Lock()
	defer w.mu.Unlock()
	r := &w.rules
	if r.rand.Float64() < r.stall {
		return time.Duration(r.rand.Int64N(int64(4 * time.Second)))
	}
	return time.Duration(r.rand.Int64N(int64(r.syncFor)))
}

// failPoint is called by members at labelled steps.
func (n *node) failPoint(label string) {
	w := n.w
	w.mu.Lock()
	r := &w.rules
	w.events["at "+label]++
	crash := r.crashAt == label && r.rand.IntN(4) == 0
	if crash {
		r.crashAt = ""
		w.events["crash at "+label]++
	}
	var pause time.Duration
	if r.rand.Float64() < r.pause {
		pause = time.Duration(r.rand.Int64N(int64(3 * time.Second)))
	}
	state := n.state
	w.mu.Unlock()
	if crash {
		// The power goes here and now; what this goroutine does from here on has no effect. The box starts again later.
		n.disk.cut()
		if state != nil {
			state.kill()
		}
		w.net.end(n.id, n.dir).up(nil)
	}
	if pause > 0 {
		time.Sleep(pause)
	}
}

// start runs the member on a box; it may end by itself.
func (n *node) start() {
	w := n.w
	n.disk.on()
	n.store.crash(w.rand)
	seed := w.rand.Uint64()
	st := openFakeState(n.store, w.applied, n.disk.durable, rand.New(rand.NewPCG(seed, 4)))
	cfg := group.Config{Dir: n.dir, State: st, Transport: w.net.end(n.id, n.dir), Logs: n.disk, VerifySnapshot: n.verified,
		ReleaseBytes: 4 << 10, ReleaseEvery: 5 * time.Second, TrailingCount: 20, TrailingBytes: 2 << 10,
		RequestTimeout: 5 * time.Second, FailPoint: n.failPoint, Adopt: n.refilled}
	g, err := group.Open(context.Background(), cfg, testLog(w.t, n.id))
	if err != nil {
		if !errors.Is(err, group.ErrRemoved) {
			w.t.Errorf("member %d does not open: %v", n.id, err)
		}
		w.mu.Lock()
		n.gone = true
		w.mu.Unlock()
		return
	}
	n.refilled = false
	ctx, cancel := context.WithCancel(context.Background())
	ended := make(chan struct{})
	w.mu.Lock()
	n.group, n.state, n.cancel, n.ended = g, st, cancel, ended
	w.mu.Unlock()
	w.net.end(n.id, n.dir).up(g)
	go func() {
		err := g.Run(ctx, func() {})
		w.net.end(n.id, n.dir).up(nil)
		n.err = err
		switch {
		case errors.Is(err, group.ErrRemoved):
			w.mu.Lock()
			n.gone = true
			w.mu.Unlock()
		case errors.Is(err, group.ErrDamaged):
			w.t.Errorf("member %d: %v", n.id, err)
		}
		close(ended)
	}()
}

// running returns a box's member, or nil.
func (n *node) running() (*group.Group, *fakeState) {
	n.w.mu.Lock()
	defer n.w.mu.Unlock()
	if n.ended == nil {
		return nil, nil
	}
	select {
	case <-n.ended:
		return nil, nil
	default:
		return n.group, n.state
	}
}

// crash turns a box off. The process is gone when it returns.
func (n *node) crash() {
	n.disk.cut()
	if _, st := n.running(); st != nil {
		st.kill()
		n.w.net.end(n.id, n.dir).up(nil)
		n.w.mu.Lock()
		cancel, ended := n.cancel, n.ended
		n.w.mu.Unlock()
		cancel()
		<-ended
	}
}

// stop ends the member as a service would.
func (n *node) stop() {
	if g, _ := n.running(); g == nil {
		return
	}
	n.w.mu.Lock()
	cancel, ended := n.cancel, n.ended
	n.w.mu.Unlock()
	cancel()
	<-ended
}

func (w *world) list() []*node {
	w.mu.Lock()
	defer w.mu.Unlock()
	var all []*node
	for _, n := range w.nodes {
		if !n.gone {
			all = append(all, n)
		}
	}
	slices.SortFunc(all, func(a, b *node) int { return int(a.id) - int(b.id) })
	return all
}

func (w *world) event(what string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.events[what]++
}

// run is the whole simulation. It returns the number of operations.
func (w *world) run() int {
	for _, n := range w.list() {
		n.start()
	}
	ctx, cancel := context.WithTimeout(context.Background(), 40*time.Second)
	var clients sync.WaitGroup
	for i := range 5 {
		clients.Go(func() { w.client(ctx, i) })
	}
	w.nemesis(ctx)
	clients.Wait()
	cancel()
	if w.heal() {
		w.verify()
	}
	for _, n := range w.list() {
		n.stop()
	}
	w.mu.Lock()
	for _, n := range w.nodes {
		if n.ended != nil {
			n.cancel()
			<-n.ended
		}
	}
	w.mu.Unlock()
	w.net.close()
	bad, ghost, operations := w.record.check()
	if len(bad) > 0 {
		w.t.Errorf("not linearizable: keys %v", bad)
		for _, op := range w.record.byKey[bad[0]] {
			w.t.Logf("%+v", op)
		}
	}
	if ghost != "" {
		w.t.Errorf("%q was refused for good, but was read", ghost)
	}
	return operations
}

// client does one thing after the other, each on some member.
func (w *world) client(ctx context.Context, id int) {
	w.mu.Lock()
	r := rand.New(rand.NewPCG(w.rules.rand.Uint64(), uint64(id)))
	w.mu.Unlock()
	for n := 0; ctx.Err() == nil; n++ {
		nodes := w.list()
		if len(nodes) > 0 {
			if g, st := nodes[r.IntN(len(nodes))].running(); g != nil {
				w.operate(ctx, r, g, st, fmt.Sprint("k", r.IntN(3)), fmt.Sprintf("%d.%d", id, n))
			}
		}
		time.Sleep(time.Duration(r.Int64N(int64(100 * time.Millisecond))))
	}
}

func (w *world) operate(ctx context.Context, r *rand.Rand, g *group.Group, st *fakeState, key, value string) {
	ctx, cancel := context.WithTimeout(ctx, time.Duration(1+r.Int64N(int64(8*time.Second))))
	defer cancel()
	op := operation{kind: "rrwwc"[r.IntN(5)], value: value}
	switch op.kind {
	case 'r':
		op.call = w.record.now()
		if err := g.ReadIndex(ctx); err != nil {
			w.event("read without an answer")
			return
		}
		op.value = st.get(key)
	case 'w':
		op.call = w.record.now()
		_, err := g.Propose(ctx, put(key, value))
		if !w.settle(&op, err) {
			return
		}
	case 'c':
		op.old = st.get(key)
		req := &pb.InternalRaftRequest{Txn: &pb.TxnRequest{
			Compare: []*pb.Compare{{Key: []byte(key), TargetUnion: &pb.Compare_Value{Value: []byte(op.old)}}},
			Success: []*pb.RequestOp{{Request: &pb.RequestOp_RequestPut{RequestPut: &pb.PutRequest{Key: []byte(key), Value: []byte(value)}}}},
		}}
		op.call = w.record.now()
		_, err := g.Propose(ctx, req)
		if !w.settle(&op, err) {
			return
		}
		if !op.unknown {
			op.found = st.found(req.Header.ID)
			op.succeeded = op.found == op.old
		}
	}
	op.ret = w.record.now()
	w.record.add(key, op)
}

// settle notes what an error says about a proposal. It returns false if the proposal was refused for good.
func (w *world) settle(op *operation, err error) bool {
	switch {
	case err == nil:
		w.event("write")
	case errors.Is(err, group.ErrNoLeader), errors.Is(err, group.ErrTooMany):
		w.record.refuse(op.value)
		w.event("write refused")
		return false
	default:
		w.event("write without an answer")
		op.unknown = true
	}
	return true
}
