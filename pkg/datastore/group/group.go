// Package group keeps the members of a datastore in agreement: one Raft group around go.etcd.io/raft, with etcd's write-ahead log.
//
// A request that changes something becomes one entry of the group's log. Once a majority has it on disk it is committed; every member
// applies committed entries to its own state machine in the same order, and the member that proposed a request answers it from its own
// apply. Reads are made linearizable by ReadIndex. DESIGN.md has the invariants and what happens when power fails in between.
//
// On disk, in Config.Dir: log/ (etcd's WAL), incoming-* (a snapshot that is being installed), outgoing-* (snapshots for other members,
// removed at start). The state machine has its own files.
//
// Failure: an error while writing or syncing the log ends the group; nothing of it is tried again in this process. A member that was
// removed ends with ErrRemoved. Everything else (no majority, slow disk, lost messages) is waited out, and told to those who ask.
package group

import (
	"context"
	"errors"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/atollhq/atoll/pkg/datastore/state"
)

// Errors on which callers decide. What is returned wraps them and often carries a remedy.
var (
	ErrNoLeader  = errors.New("the group has no leader")                                // the request was not taken: nothing has happened
	ErrNotLeader = errors.New("this member does not lead the group")                    // ask the one that Status names
	ErrTimeout   = errors.New("request timed out")                                      // of a proposal: it may still take effect
	ErrTooMany   = errors.New("too many requests wait already")                         // not taken: nothing has happened
	ErrTooLarge  = errors.New("request is too large")                                   // not taken: nothing has happened
	ErrStopped   = errors.New("the member is stopping")                                 // of a proposal: it may still take effect
	ErrRemoved   = errors.New("this member was removed from the group")                 // its data is of no use to the group any more
	ErrDamaged   = errors.New("the group's log is damaged")                             // nothing was changed
	ErrDisk      = errors.New("the group's log cannot be written")                      // the process has to start again
	ErrChange    = errors.New("the members of the group cannot be changed in this way") // nothing has happened
	ErrBusy      = errors.New("another change of the members is under way")             // nothing has happened; try again
)

// StateMachine is what a group applies its entries to; *state.State is one. Apply, ApplyMembers and InstallVerified are called by one goroutine.
type StateMachine interface {
	Apply(batch []state.Command) ([]state.Result, error)
	ApplyMembers(index, term uint64, change state.Change, cs raftpb.ConfState) error
	InstallVerified(ctx context.Context, path string, v state.Verified) error
	StopWaiting() // has Apply err with state.ErrClosed rather than wait for a full disk

	Applied() (index, term uint64)
	ConfState() raftpb.ConfState
	Identity() state.Identity
	Members() []*pb.Member
	Removed(id uint64) bool

	Sync(ctx context.Context) (index, term uint64, cs raftpb.ConfState, err error)
	Snapshot(ctx context.Context, path string) (raftpb.SnapshotMetadata, error)
}

// Transport carries messages to other members; *peer.Transport is one. It must not deliver a message twice: a proposal that
// arrives twice is applied twice. Losing, delaying and reordering are fine.
type Transport interface {
	// Send never blocks. What it drops it reports (Group.ReportUnreachable).
	Send(messages []raftpb.Message)
	// SendSnapshot sends a message with the file that belongs to it, in the background. The file is the transport's until it calls
	// done; it tells the outcome by Group.ReportSnapshot.
	SendSnapshot(m raftpb.Message, path string, done func())
	// Members says who belongs to the group now, with addresses.
	Members(members []*pb.Member)
}

// Config says what a group consists of. Zero values of the rest get defaults.
type Config struct {
	Dir       string       // for the log and for snapshots under way; the same file system as the state's folder
	State     StateMachine // open; the group does not close it
	Transport Transport

	Tick           time.Duration // of Raft's clock, and between heartbeats; default 100 ms
	ElectionTicks  int           // without a leader's message, before an election; default 10 (a random part of it is added)
	RequestTimeout time.Duration // for proposals and reads whose context has no earlier deadline; default 5 s and two elections
	MaxRequest     int           // bytes of a proposal; default 1.5 MiB, as etcd
	ReleaseBytes   int64         // of log, after which the state is synced and old log released; default 16 MiB
	ReleaseEvery   time.Duration // the same by time, when there is anything; default 10 min
	TrailingCount  uint64        // applied entries that stay in memory for slow members; default 5,000
	TrailingBytes  int64         // bound for the same in bytes; default 8 MiB

	Logs           LogStore                                                       // nil: NewWAL of the folder log in Dir
	VerifySnapshot func(ctx context.Context, path string) (state.Verified, error) // nil: state.Verify
	Adopt          bool                                                           // the state was installed by the caller: it may be ahead of the log, or there may be no log yet
	DiskBusy       func() bool                                                    // the disk is busy for a known cause that is being cured; nil: never
	FailPoint      func(label string)                                             // nil outside tests
}

// Progress is what a leader knows of another member.
type Progress struct {
	ID        uint64
	Learner   bool
	Match     uint64        // it has the log up to here
	State     string        // "probe", "replicate", "snapshot"
	Heard     time.Duration // since its last message; negative: never
	Reachable bool          // heard of within two elections
}

// Status is a member's view of its group.
type Status struct {
	ClusterID, ID uint64
	Leader        uint64 // 0: none known
	Term          uint64
	Role          string // "leader", "follower", "candidate", "learner", "removed"
	Learner       bool
	Index         uint64 // last in the log
	Committed     uint64
	Applied       uint64
	First         uint64 // first entry kept in memory for slow members
	Voters        int
	Reachable     int // of the voters, with this one; a follower hears the leader only
	Needed        int // voters for a majority (the larger one while two sets of voters are in force)
	Joint         bool
	Peers         []Progress    // of every other member known; Match and State on the leader only
	SyncP50       time.Duration // of the log, over the last 1,024 writes
	SyncP99       time.Duration
	Syncs         int           // writes that these are of
	SyncStuck     time.Duration // how long the present write has been under way
	LogBytes      int64         // written since the log was released last
	PendingWrites int           // proposals of this member without an answer yet
	Degraded      string        // what a person should know; empty when all is well
}
