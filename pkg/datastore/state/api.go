package state

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"go.etcd.io/raft/v3/raftpb"
)

// Errors that answer a request are etcd's own gRPC errors, so that clients see what etcd would have told them.
var (
	ErrCompacted     = rpctypes.ErrGRPCCompacted
	ErrFutureRev     = rpctypes.ErrGRPCFutureRev
	ErrKeyNotFound   = rpctypes.ErrGRPCKeyNotFound
	ErrLeaseNotFound = rpctypes.ErrGRPCLeaseNotFound
	ErrLeaseExist    = rpctypes.ErrGRPCLeaseExist
	ErrLeaseTTL      = rpctypes.ErrGRPCLeaseTTLTooLarge
	ErrNoSpace       = rpctypes.ErrGRPCNoSpace
	ErrTooLarge      = rpctypes.ErrGRPCRequestTooLarge
	ErrEmptyKey      = rpctypes.ErrGRPCEmptyKey
)

// Errors of the state itself.
var (
	ErrDamaged     = errors.New("the state's file is damaged")                        // install a snapshot of another member over it
	ErrSalvageable = errors.New("all of it can be read but for some values, perhaps") // comes with ErrDamaged; see Config.Salvage
	ErrNewer       = errors.New("the state's file was written by a newer version")    // nothing was changed
	ErrClosed      = errors.New("the state is closed")                                // or being closed
	ErrReset       = errors.New("the state was replaced by a snapshot meanwhile")     // ask again
	ErrUnsupported = errors.New("this version does not know the command")             // and stops before it, until a version runs that does
	ErrInUse       = errors.New("the state's directory is in use by another process") // nothing was changed
	errNoAnswer    = errors.New("nobody on this member waits for the answer to this") // Response of a command that is not Local
)

// Config says where the state is and how it may use memory and disk. Zero values get defaults.
type Config struct {
	Dir        string        // holds state.db and its companions
	CacheBytes int           // bound for cached values; default 32 MiB
	RingBytes  int           // bound for recent events that are in the file already; default 8 MiB
	FlushEvery time.Duration // default 10 s
	// Salvage says that nobody else can give the data: a file that is ErrSalvageable is replaced by a sound one with all that can be read.
	Salvage bool

	// OnApply is told of every batch, in order, once readers can see it. It is called by the applying goroutine and must be quick.
	// events may be empty (the applied index moved). revision is the one after the batch.
	OnApply func(events []*Event, revision int64)
	// OnLease is told of a grant, or with ttl 0 of a revocation, by the same goroutine before OnApply.
	OnLease func(id int64, ttl time.Duration)
	// OnReset is told that Install replaced everything: revisions, leases, members. It is called before Install returns.
	OnReset func()
	// FailPoint is called at labelled steps of the disk work ("state:flush:commit"); nil outside tests.
	FailPoint func(label string)
}

// Identity names the group and, locally, the member whose disk this is.
type Identity struct{ ClusterID, MemberID uint64 }

// Command is one committed Raft entry. The state keeps the request's keys and values: nobody may change them afterwards.
type Command struct {
	Index, Term uint64
	Request     *pb.InternalRaftRequest // nil: an entry without a command
	Local       bool                    // somebody on this member waits for Result.Response
}

// Result is the outcome of one command.
type Result struct {
	Index    uint64
	Revision int64 // of the store after the command
	Err      error // the request was refused, on every member alike
	answer   *answer
}

// Response builds what etcd would answer: *pb.PutResponse, *pb.DeleteRangeResponse, *pb.TxnResponse, *pb.CompactionResponse,
// *pb.LeaseGrantResponse, *pb.LeaseRevokeResponse, *pb.AlarmResponse; nil for commands that have no response of their own.
// Its header holds the revision only, the rest is for the caller to fill. It may have to read values from the file, so call it
// outside of the applying goroutine, soon and once: rows that it may need are kept in the file until then.
// Errors: r.Err, ErrReset, ErrClosed, those of ctx.
func (r Result) Response(ctx context.Context) (any, error) {
	if r.Err != nil {
		return nil, r.Err
	}
	if r.answer == nil {
		return nil, errNoAnswer
	}
	return r.answer.build(ctx)
}

// Change is what a committed configuration change does to the list of members. An empty one only moves the ConfState.
type Change struct {
	Set    []*pb.Member // added, or replaced when the ID is known
	Remove []uint64     // their IDs are never accepted again
}

// Event is one change of one key. Everything in it is shared by all watchers: read only.
type Event struct {
	Type mvccpb.Event_EventType
	KV   *mvccpb.KeyValue // of a deletion: Key and ModRevision alone, as in etcd

	id       int64
	item     *item // its key; nil for an event that was read from the file
	previous atomic.Pointer[mvccpb.KeyValue]
	kv       mvccpb.KeyValue
}

// Created tells that the key did not exist before.
func (e *Event) Created() bool {
	return e.Type == mvccpb.PUT && e.KV.CreateRevision == e.KV.ModRevision
}

// Lease is a granted lease. When it runs out is not a part of the state: the leader keeps the time.
type Lease struct {
	ID  int64
	TTL time.Duration
}

// Status is for people and metrics. Sizes are in bytes.
type Status struct {
	AppliedIndex, AppliedTerm uint64
	Revision, Compacted       int64
	FlushedIndex              uint64 // in the file (not yet synced, perhaps)
	SyncedIndex               uint64 // on the disk whatever happens
	Keys, Versions            int    // live keys; versions of them that are not compacted
	UnflushedBytes            int64
	CachedBytes               int64
	Garbage                   int   // rows that compaction has left to delete
	WALBytes                  int64 // of SQLite's write-ahead log
	FlushErr                  error // of the latest flush, nil when it went well; it is retried
	Failed                    error // the state can not go on; everything but reading from memory fails with it
	Damage                    error // ErrDamaged: something in the file can not be read, and whoever asks for it gets an error
}

// SnapshotMetadata is raftpb's, repeated here so that callers see what the methods return.
type SnapshotMetadata = raftpb.SnapshotMetadata
