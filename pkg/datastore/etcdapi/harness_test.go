package etcdapi_test

import (
	"context"
	"fmt"
	"log/slog"
	"math"
	"net"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/raft/v3/raftpb"
	"go.uber.org/zap"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/protobuf/proto"

	"github.com/atollhq/atoll/pkg/datastore/etcdapi"
	"github.com/atollhq/atoll/pkg/datastore/group"
	"github.com/atollhq/atoll/pkg/datastore/lease"
	"github.com/atollhq/atoll/pkg/datastore/state"
)

const (
	clusterID = 0xc1
	memberID  = 0xa1
)

// TestMain fails when a test has left a goroutine of this package or of its neighbours behind.
func TestMain(m *testing.M) {
	code := m.Run()
	if left := leftBehind(); code == 0 && left != "" {
		fmt.Fprintf(os.Stderr, "goroutines left behind:\n%s\n", left)
		code = 1
	}
	os.Exit(code)
}

func leftBehind() string {
	var left []string
	for deadline := time.Now().Add(time.Minute); time.Now().Before(deadline); time.Sleep(20 * time.Millisecond) {
		buf := make([]byte, 8<<20)
		left = nil
		for _, stack := range strings.Split(string(buf[:runtime.Stack(buf, true)]), "\n\n") {
			if strings.Contains(stack, "/pkg/datastore/") && !strings.Contains(stack, "TestMain") {
				left = append(left, stack)
			}
		}
		if len(left) == 0 {
			return ""
		}
	}
	return strings.Join(left, "\n\n")
}

// member is a member of a group of one behind a Unix socket, with a client.
type member struct {
	*clientv3.Client
	dir    string
	socket string
	conn   *grpc.ClientConn // for requests that the client would change
	state  *state.State
	group  *solo // nil if it is a true group
	hub    *etcdapi.Hub
	hold   atomic.Pointer[func()] // called before the hub hears of what was applied
	lessor *lease.Lessor
	api    *etcdapi.API
	peer   *grpc.ClientConn // to the peer port
}

// solo is a group without a log: what is proposed is applied. Tests make it lose its leader, or call it a learner.
type solo struct {
	state *state.State
	id    uint64

	applying sync.Mutex
	index    uint64

	mu       sync.Mutex
	leader   uint64
	changed  chan struct{}
	caughtUp bool
	changes  []state.Change
	pending  *state.Change // comes into force when the next one is refused because of it
	readErr  error
	reads    atomic.Int64
	stuck    atomic.Int64 // how long the disk has written nothing, as a time.Duration
}

func (g *solo) Propose(_ context.Context, r *pb.InternalRaftRequest) (state.Result, error) {
	if proto.Size(r) > 1536<<10 {
		return state.Result{}, group.ErrTooLarge
	}
	if id, _ := g.Leader(); id == 0 {
		return state.Result{}, group.ErrNoLeader
	}
	g.applying.Lock()
	defer g.applying.Unlock()
	g.index++
	results, err := g.state.Apply([]state.Command{{Index: g.index, Term: 1, Request: r, Local: true}})
	if err != nil {
		return state.Result{}, err
	}
	return results[0], nil
}

func (g *solo) ReadIndex(context.Context) error {
	g.reads.Add(1)
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.leader == 0 {
		return group.ErrNoLeader
	}
	return g.readErr
}

func (g *solo) Leader() (id, term uint64) {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.leader, 1
}

func (g *solo) Leading() (bool, <-chan struct{}) {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.leader == g.id, g.changed
}

func (g *solo) elect(id uint64) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.leader = id
	close(g.changed)
	g.changed = make(chan struct{})
}

func (g *solo) Status() group.Status {
	index, term := g.state.Applied()
	g.mu.Lock()
	defer g.mu.Unlock()
	return group.Status{ClusterID: clusterID, ID: g.id, Leader: g.leader, Term: term, Learner: slices.Contains(g.state.ConfState().Learners, g.id), Index: index, Committed: index, Applied: index, SyncStuck: time.Duration(g.stuck.Load())}
}

func (g *solo) ChangeMembers(_ context.Context, change state.Change) error {
	if id, _ := g.Leader(); id != g.id {
		return group.ErrNotLeader
	}
	g.applying.Lock()
	defer g.applying.Unlock()
	busy := g.pending != nil
	if busy {
		change, g.pending = *g.pending, nil
	}
	g.changes = append(g.changes, change)
	g.index++
	if err := g.state.ApplyMembers(g.index, 1, change, g.state.ConfState()); err != nil || !busy {
		return err
	}
	return group.ErrBusy
}

func (g *solo) TransferLeader(_ context.Context, to uint64) error {
	g.elect(to)
	return nil
}

func (g *solo) CaughtUp(uint64) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.caughtUp
}

// conf changes who votes.
func (g *solo) conf(t *testing.T, cs raftpb.ConfState) {
	t.Helper()
	g.applying.Lock()
	defer g.applying.Unlock()
	g.index++
	if err := g.state.ApplyMembers(g.index, 1, state.Change{}, cs); err != nil {
		t.Fatal(err)
	}
}

func (g *solo) set(change func()) {
	g.mu.Lock()
	defer g.mu.Unlock()
	change()
}

// start runs a member of a group without a log until the test ends. change may alter what the API is made of.
func start(t testing.TB, change ...func(*etcdapi.Deps)) *member {
	t.Helper()
	m := prepare(t)
	m.group = &solo{id: memberID, leader: memberID, changed: make(chan struct{}), state: m.state}
	m.run(t, m.group, change...)
	return m
}

// startAlone runs a member of a true group of one.
func startAlone(t testing.TB) *member {
	t.Helper()
	m := prepare(t)
	g, err := group.Open(t.Context(), group.Config{Dir: m.dir, State: m.state, Transport: nowhere{}, Tick: 10 * time.Millisecond}, slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	runUntilEnd(t, g.Run)
	m.run(t, g)
	return m
}

// nowhere is the transport of a group of one.
type nowhere struct{}

func (nowhere) Send([]raftpb.Message)                             {}
func (nowhere) SendSnapshot(_ raftpb.Message, _ string, _ func()) {}
func (nowhere) Members([]*pb.Member)                              {}

// prepare opens the state of a member.
func prepare(t testing.TB) *member {
	t.Helper()
	m := &member{dir: t.TempDir(), hub: etcdapi.NewHub()}
	me := []*pb.Member{{ID: memberID, Name: "m1", PeerURLs: []string{"http://127.0.0.1:1"}, ClientURLs: []string{"http://127.0.0.1:2"}}}
	if err := state.Init(t.Context(), m.dir, state.Identity{ClusterID: clusterID, MemberID: memberID}, me, raftpb.ConfState{Voters: []uint64{memberID}}); err != nil {
		t.Fatal(err)
	}
	var err error
	m.state, err = state.Open(t.Context(), state.Config{
		Dir: m.dir, OnReset: m.hub.OnReset,
		OnApply: func(events []*state.Event, revision int64) {
			if hold := m.hold.Load(); hold != nil {
				(*hold)()
			}
			m.hub.OnApply(events, revision)
		},
		OnLease: func(id int64, ttl time.Duration) { m.lessor.Granted(id, ttl) },
	}, slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = m.state.Close(context.Background()) })
	return m
}

// anyGroup is a group with what leases need of it.
type anyGroup interface {
	etcdapi.Group
	Leading() (bool, <-chan struct{})
}

// run serves the API on what is prepared.
func (m *member) run(t testing.TB, g anyGroup, change ...func(*etcdapi.Deps)) {
	log := slog.New(slog.DiscardHandler)
	m.lessor = lease.New(lease.Config{Leading: g.Leading, Confirm: g.ReadIndex, Revoke: func(ctx context.Context, id int64) error {
		r, err := g.Propose(ctx, &pb.InternalRaftRequest{LeaseRevoke: &pb.LeaseRevokeRequest{ID: id}})
		if err != nil {
			return err
		}
		return r.Err
	}}, log)
	deps := etcdapi.Deps{
		State: m.state, Group: g, Leases: m.lessor, Hub: m.hub, TempDir: m.dir, Log: log,
		Leader: func(context.Context) (grpc.ClientConnInterface, error) { return nil, group.ErrNoLeader },
	}
	for _, c := range change {
		c(&deps)
	}
	m.api = etcdapi.New(deps)
	runUntilEnd(t, m.api.Run)
	runUntilEnd(t, m.lessor.Run)
	clients, peers := etcdapi.NewServer(), etcdapi.NewServer()
	m.api.Register(clients)
	m.api.PeerServices(peers, g)
	m.socket = serve(t, clients)
	m.conn, m.peer = dial(t, m.socket), dial(t, serve(t, peers))
	m.Client = m.newClient(t)
}

func runUntilEnd(t testing.TB, run func(context.Context, func()) error) {
	ctx, cancel := context.WithCancel(context.Background())
	done, ready := make(chan error, 1), make(chan struct{})
	go func() { done <- run(ctx, func() { close(ready) }) }()
	<-ready
	t.Cleanup(func() {
		cancel()
		if err := <-done; err != nil {
			t.Errorf("run: %v", err)
		}
	})
}

// serve serves g behind a Unix socket, and returns how to reach it.
func serve(t testing.TB, g *grpc.Server) string {
	dir, err := os.MkdirTemp("", "etcdapi") // a test's own folder may be too long for a socket
	if err != nil {
		t.Fatal(err)
	}
	l, err := net.Listen("unix", filepath.Join(dir, "s"))
	if err != nil {
		t.Fatal(err)
	}
	done := make(chan error, 1)
	go func() { done <- g.Serve(l) }()
	t.Cleanup(func() {
		g.Stop()
		if err := <-done; err != nil {
			t.Errorf("serve: %v", err)
		}
		_ = os.RemoveAll(dir)
	})
	return "unix://" + filepath.Join(dir, "s")
}

func dial(t testing.TB, target string) *grpc.ClientConn {
	conn, err := grpc.NewClient(target, grpc.WithTransportCredentials(insecure.NewCredentials()), grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(math.MaxInt32)))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = conn.Close() })
	return conn
}

func (m *member) newClient(t testing.TB) *clientv3.Client {
	client, err := clientv3.New(clientv3.Config{Endpoints: []string{m.socket}, DialTimeout: 5 * time.Second, Logger: zap.NewNop()})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = client.Close() })
	return client
}

// put writes and returns the revision.
func (m *member) put(t testing.TB, key, value string, options ...clientv3.OpOption) int64 {
	t.Helper()
	r, err := m.Put(t.Context(), key, value, options...)
	if err != nil {
		t.Fatalf("put %s: %v", key, err)
	}
	return r.Header.Revision
}

// within is a context for something that must not take long.
func within(t testing.TB, d time.Duration) context.Context {
	ctx, cancel := context.WithTimeout(t.Context(), d)
	t.Cleanup(cancel)
	return ctx
}
