// Package etcdapi answers etcd's v3 gRPC API from a member of the datastore.
//
// It is a thin front: requests are checked as etcd 3.6 checks them, writes become entries of the group's log (package group), reads
// and watches are served by the member's own state (package state), and answers and errors are those of etcd, to the letter, because
// clients compare them. Linearizable reads wait until the local state covers everything that was acknowledged before (ReadIndex);
// serializable ones do not. What only the leader can answer (time left of leases, changes of the members) goes to it in one hop.
//
// A learner serves serializable reads, Status and snapshots, and nothing else; with LearnersServe, as in a site, all that a voter does.
// Without a leader writes, linearizable reads and streams that ask for a leader fail with etcd's errors for that. Nothing is kept on disk
// but a snapshot on its way to a client.
package etcdapi

import (
	"context"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/health"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"

	"github.com/atollhq/atoll/pkg/datastore/group"
	"github.com/atollhq/atoll/pkg/datastore/state"
)

// Reader answers reads from the member's own state. Headers of its responses hold the revision only.
type Reader interface {
	Revision() (current, compacted int64)
	Range(ctx context.Context, r *pb.RangeRequest) (*pb.RangeResponse, error)
	Txn(ctx context.Context, r *pb.TxnRequest) (*pb.TxnResponse, error) // one without writes
}

// History is what watches read.
type History interface {
	Revision() (current, compacted int64)
	Events(ctx context.Context, after int64, key, end []byte, maxBytes int) (events []*state.Event, through int64, err error)
	Previous(ctx context.Context, e *state.Event) (*mvccpb.KeyValue, error)
}

// Membership is who belongs to the group, as far as the local state knows.
type Membership interface {
	Identity() state.Identity // does not change while the member runs
	ConfState() raftpb.ConfState
	Members() []*pb.Member
	Removed(id uint64) bool
}

// Upkeep is what the Maintenance service needs of the state.
type Upkeep interface {
	Alarms() []*pb.AlarmMember
	HashKV(ctx context.Context, revision int64) (hash uint32, compacted, current int64, err error)
	Size(ctx context.Context) (file, inUse int64, err error)
	Snapshot(ctx context.Context, path string) (state.SnapshotMetadata, error)
	Defragment(ctx context.Context) error
}

// LeaseBook is which leases exist and what hangs on them.
type LeaseBook interface {
	Leases() []state.Lease
	LeaseKeys(id int64) (keys [][]byte, ok bool)
}

// State is the member's state machine; *state.State is one.
type State interface {
	Reader
	History
	Membership
	Upkeep
	LeaseBook
}

// Group is the member's part in the group; *group.Group is one.
type Group interface {
	Propose(ctx context.Context, r *pb.InternalRaftRequest) (state.Result, error)
	ReadIndex(ctx context.Context) error
	Leader() (id, term uint64)
	Status() group.Status
	ChangeMembers(ctx context.Context, change state.Change) error
	TransferLeader(ctx context.Context, to uint64) error
	CaughtUp(id uint64) bool
}

// Lessor knows the time of leases, on the leader; *lease.Lessor is one.
type Lessor interface {
	Renew(ctx context.Context, id int64) (time.Duration, error)
	Remaining(ctx context.Context, id int64) (time.Duration, state.Lease, error)
}

// Deps are the parts of a member that the front speaks for. Zero durations and counts get defaults.
type Deps struct {
	State  State
	Group  Group
	Leases Lessor
	Hub    *Hub // gets the state's hooks
	// Leader returns a connection to the leader's peer port, where it serves PeerServices; an error when no leader is known.
	Leader func(ctx context.Context) (grpc.ClientConnInterface, error)
	// Statement returns what this member tells a peer that calls AskStatement. It must not block. Nil: nothing.
	Statement func() []byte
	// TempDir is a folder for snapshots on their way to a client.
	TempDir string

	ProgressEvery  time.Duration // between progress messages to a silent watch that wants them; default 10 min, as etcd
	RequestTimeout time.Duration // for what is forwarded to the leader; default 7 s, as etcd
	ElectionTime   time.Duration // streams that ask for a leader end after three of these without one; default 1 s
	MaxLearners    int           // at the same time; default 4
	// Degraded tells that, without a leader, clients are answered from the local state. Then those that ask for a leader are, too: they read
	// what they would read anyway. Nil: never.
	Degraded      func() bool
	LearnersServe bool  // a learner answers everything, as a voter does, with the leader's help; etcd's do not
	QuotaBytes    int64 // reported by Status; default 2 GiB, as etcd
	Log           *slog.Logger
}

// API is the front of one member.
type API struct {
	Deps
	identity state.Identity
	voter    atomic.Bool // this member is one; it stays one as long as it belongs to the group
	guarded  sync.Map    // *guardedStream: streams that end without a leader
	changing sync.Mutex
	health   *health.Server
}

// New returns the front of a member. It takes the hub's watches over: there is one API for a hub.
func New(deps Deps) *API {
	set := func(d *time.Duration, standard time.Duration) {
		if *d <= 0 {
			*d = standard
		}
	}
	set(&deps.ProgressEvery, 10*time.Minute)
	set(&deps.RequestTimeout, 7*time.Second)
	set(&deps.ElectionTime, time.Second)
	if deps.MaxLearners <= 0 {
		deps.MaxLearners = 4
	}
	if deps.QuotaBytes <= 0 {
		deps.QuotaBytes = 2 << 30
	}
	deps.Hub.attach(deps.State)
	return &API{Deps: deps, identity: deps.State.Identity(), health: health.NewServer()}
}

// Register adds the services for clients to a server that NewServer made.
func (a *API) Register(g *grpc.Server) {
	pb.RegisterKVServer(g, newKineServer(a))
	pb.RegisterWatchServer(g, &watchServer{API: a})
	pb.RegisterLeaseServer(g, &leaseServer{API: a})
	pb.RegisterClusterServer(g, &clusterServer{API: a})
	pb.RegisterMaintenanceServer(g, newMaintenanceServer(a))
	pb.RegisterAuthServer(g, &authServer{API: a})
	healthpb.RegisterHealthServer(g, a.health)
}

// PeerServices adds what other members may ask to the server of the peer port: what they forward to their leader, and the hash of
// the state. Nothing is forwarded again from here. group is Deps.Group, but without any policy by which clients are answered when there is no
// leader: other members decide by what they hear whether they belong to it.
func (a *API) PeerServices(g *grpc.Server, group Group) {
	pb.RegisterLeaseServer(g, &peerLease{all: &leaseServer{API: a, forwarded: true}})
	pb.RegisterClusterServer(g, &peerCluster{all: &clusterServer{API: a, forwarded: true}, group: group})
	pb.RegisterMaintenanceServer(g, &peerMaintenance{all: newMaintenanceServer(a)})
}

// Name implements run.Component.
func (*API) Name() string { return "datastore-api" }

// Run implements run.Component: it ends streams whose clients want a leader when there has been none for a while. Before it is ready it
// removes what an earlier process may have left in TempDir.
func (a *API) Run(ctx context.Context, ready func()) error {
	if err := removeOldSnapshots(a.TempDir); err != nil {
		return fmt.Errorf("remove old snapshots: %w", err)
	}
	a.health.Resume()
	defer a.health.Shutdown()
	ready()
	ticker := time.NewTicker(a.ElectionTime)
	defer ticker.Stop()
	without := 0
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-ticker.C:
		}
		// Refusing a new stream costs nothing, making one again does: those that exist get more patience.
		if leader, _ := a.Group.Leader(); leader != 0 || a.degraded() {
			without = 0
		} else if without++; without >= 3 {
			a.endGuarded()
		}
	}
}

// header returns the header of a response.
func (a *API) header(revision int64) *pb.ResponseHeader {
	h := &pb.ResponseHeader{Revision: revision}
	a.fill(h)
	return h
}

// fill completes a header that holds a revision or nothing.
func (a *API) fill(h *pb.ResponseHeader) {
	h.ClusterId, h.MemberId = a.identity.ClusterID, a.identity.MemberID
	_, h.RaftTerm = a.Group.Leader()
	if h.Revision == 0 {
		h.Revision, _ = a.State.Revision()
	}
}
