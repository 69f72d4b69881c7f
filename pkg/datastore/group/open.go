package group

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"math/rand/v2"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/server/v3/storage/wal/walpb"
	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/pkg/datastore/state"
)

// Bounds given to Raft. As etcd's, but bounded in bytes too: a stuck disk must not fill the memory.
const (
	maxMessage     = 1 << 20  // of entries in one message
	maxInflight    = 512      // messages to one member without an answer
	maxInflightSum = 16 << 20 // bytes of the same
	maxApplying    = 4 << 20  // bytes of committed entries handed to the applier and not applied
	maxUncommitted = 32 << 20 // bytes of entries that a leader holds without a majority
)

// firstIndex is where the log of every first member begins, and firstTerm its term: see DESIGN.md, "How a group begins".
const (
	firstIndex = 1
	firstTerm  = 1
)

// Group is one member's part in a group.
type Group struct {
	cfg   Config
	log   *slog.Logger
	sm    StateMachine
	wal   Log
	store LogStore

	in     inbox
	writes *queue[*saveJob]
	work   *queue[applyJob]

	pending pending // proposals without an answer
	reads   reads   // rounds that wait for the applier
	nextID  atomic.Uint64
	known   uint64 // committed, when the log was opened
	seen    atomic.Pointer[view]
	applied atomic.Uint64
	syncs   syncTimes

	heard       hearing
	started     atomic.Bool    // Run was called
	ended       chan struct{}  // closed when the loop has ended
	written     chan struct{}  // closed when the writer has ended
	supersede   chan struct{}  // takes one while the writer waits for the applier to install a snapshot
	removed     atomic.Bool    // this member does not belong to the group any more
	receiving   chan struct{}  // holds the place of the one snapshot that is received or installed
	copying     chan struct{}  // holds the place of the one snapshot that is made
	maintenance sync.WaitGroup // goroutines that make snapshots and release the log

	mu      sync.Mutex
	failed  error         // the first failure; the group ends with it
	failing chan struct{} // closed with it
	leading chan struct{} // closed when leading changes
	leads   bool

	loopState
}

// Open reads a member's log, brings log and state together, and returns the member ready to Run. cfg.State is open already.
//
// A state at index 0 that knows voters is that of a first member: it begins at index 1 with the others. One that knows nobody belongs to
// a joiner, which waits for the leader. Errors: ErrDamaged, state.ErrDamaged if the log is sound and the state too old for it, others that
// carry a remedy. Nothing is changed on disk by an Open that fails, but for the completion of what a crash interrupted and a log without the damage
// that it had.
func Open(ctx context.Context, cfg Config, log *slog.Logger) (*Group, error) {
	cfg = withDefaults(cfg)
	g := &Group{cfg: cfg, log: log, sm: cfg.State, store: cfg.Logs,
		writes: newQueue[*saveJob](), work: newQueue[applyJob](),
		failing: make(chan struct{}), leading: make(chan struct{}), ended: make(chan struct{}), written: make(chan struct{}),
		receiving: make(chan struct{}, 1), copying: make(chan struct{}, 1), supersede: make(chan struct{}, 1)}
	if g.store == nil {
		g.store = NewWAL(filepath.Join(cfg.Dir, "log"), log)
	}
	g.in.wake = make(chan struct{}, 1)
	g.heard.last = map[uint64]time.Time{}
	g.pending.byID = map[uint64]*proposal{}
	g.nextID.Store(rand.Uint64())
	id := g.sm.Identity()
	if id.MemberID == raft.None || id.ClusterID == 0 {
		return nil, errors.New("the state has no member or cluster id")
	}
	if _, err := os.Stat(filepath.Join(cfg.Dir, RecoveryName)); err == nil {
		return nil, remedy.Wrap(errors.New("a recovery of this member was interrupted"), "run the recovery again; it goes on where it stopped")
	}
	if applied, _ := g.sm.Applied(); applied == 0 && len(g.sm.ConfState().Voters) > 0 {
		if err := g.sm.ApplyMembers(firstIndex, firstTerm, state.Change{}, g.sm.ConfState()); err != nil {
			return nil, fmt.Errorf("begin the group: %w", err)
		}
	}
	c, err := g.openLog(ctx, id)
	if err != nil {
		return nil, err
	}
	if err := g.startRaft(c, id.MemberID); err != nil {
		_ = g.wal.Close()
		return nil, err
	}
	return g, nil
}

func withDefaults(cfg Config) Config {
	cfg.Tick = cmp.Or(cfg.Tick, 100*time.Millisecond)
	cfg.ElectionTicks = cmp.Or(cfg.ElectionTicks, 10)
	cfg.RequestTimeout = cmp.Or(cfg.RequestTimeout, 5*time.Second+2*cfg.Tick*time.Duration(cfg.ElectionTicks))
	cfg.MaxRequest = cmp.Or(cfg.MaxRequest, 3<<19)
	cfg.ReleaseBytes = cmp.Or(cfg.ReleaseBytes, 16<<20)
	cfg.ReleaseEvery = cmp.Or(cfg.ReleaseEvery, 10*time.Minute)
	cfg.TrailingCount = cmp.Or(cfg.TrailingCount, 5000)
	cfg.TrailingBytes = cmp.Or(cfg.TrailingBytes, 8<<20)
	if cfg.VerifySnapshot == nil {
		cfg.VerifySnapshot = state.Verify
	}
	if cfg.FailPoint == nil {
		cfg.FailPoint = func(string) {}
	}
	return cfg
}

func removedError(id uint64) error {
	return remedy.Wrap(fmt.Errorf("member %x: %w", id, ErrRemoved), "empty its data directory and let it join the group as a new member")
}

// replaceMe says what to do with a member whose disk has lost what it had promised to the others.
func replaceMe(err error, id uint64) error {
	return remedy.Wrap(err, "remove member %x from the group, empty its data directory, and let it join as a new member; if it is the only one, restore a snapshot", id)
}

// openLog reads the log, finishes what a crash interrupted, checks that log and state fit, and opens the log for appending.
func (g *Group) openLog(ctx context.Context, id state.Identity) (*Contents, error) {
	if err := removeAll(g.cfg.Dir, OutgoingPrefix); err != nil {
		return nil, err
	}
	meta := pb.Metadata{NodeID: new(id.MemberID), ClusterID: new(id.ClusterID)}
	metadata, err := proto.Marshal(&meta)
	if err != nil {
		return nil, fmt.Errorf("create the log: %w", err)
	}
	applied, term := g.sm.Applied()
	c, err := g.store.Read()
	if errors.Is(err, fs.ErrNotExist) {
		if applied > firstIndex && !g.cfg.Adopt {
			return nil, replaceMe(fmt.Errorf("%w: it is gone, though the state has entries up to %d", ErrDamaged, applied), id.MemberID)
		}
		return g.createLog(metadata, applied, term)
	}
	if errors.Is(err, ErrDamaged) {
		c, err = g.rescueLog(ctx, metadata, err)
	}
	if err != nil {
		if errors.Is(err, ErrDamaged) {
			err = replaceMe(err, id.MemberID)
		}
		return nil, err
	}
	if got := new(pb.Metadata); proto.Unmarshal(c.Metadata, got) != nil || got.GetNodeID() != id.MemberID || got.GetClusterID() != id.ClusterID {
		return nil, remedy.Wrap(fmt.Errorf("the log is of member %x of group %x, the state of member %x of group %x", got.GetNodeID(), got.GetClusterID(), id.MemberID, id.ClusterID),
			"put back the log and the state that belong together, or empty the data directory and let the member join again")
	}
	if applied, term, err = g.finishInstall(ctx, c, applied, term); err != nil {
		return nil, err
	}
	snap, ok := c.Newest(applied)
	if len(c.Snapshots) > 0 && !ok {
		// The log is not at fault. What this member has promised is in it, so a newer state of another member will do.
		return nil, fmt.Errorf("%w: it ends at entry %d, and the log goes on from %d", state.ErrDamaged, applied, c.Snapshots[0].GetIndex())
	}
	if g.cfg.Adopt && ok && !follows(c, snap, applied, term) {
		return g.adopt(c, applied, term)
	}
	gap := len(c.Entries) > 0 && c.Entries[0].GetIndex() > snap.GetIndex()+1
	if last := lastIndex(c, snap); !ok || gap || last < applied || last < c.HardState.GetCommit() {
		if applied == firstIndex && len(c.Entries) == 0 && raft.IsEmptyHardState(&c.HardState) {
			// Power failed between the making of the file and its first mark.
			return g.markFirst(c, applied, term)
		}
		return nil, replaceMe(fmt.Errorf("%w: it holds entries from %d to %d, but %d are applied and %d were committed",
			ErrDamaged, snap.GetIndex()+1, last, applied, c.HardState.GetCommit()), id.MemberID)
	}
	if g.wal, err = g.store.Open(snap); err != nil {
		return nil, err
	}
	return c, nil
}

// Oldest returns the index of the oldest state on which the log of a member that does not run goes on. With an older one the member would lack entries
// that it has promised to have. Errors: fs.ErrNotExist, ErrDamaged.
func Oldest(dir string, log *slog.Logger) (uint64, error) {
	c, err := NewWAL(filepath.Join(dir, "log"), log).Read()
	if err != nil {
		return 0, err
	}
	if len(c.Snapshots) == 0 {
		return 0, fmt.Errorf("%w: it does not say where it begins", ErrDamaged)
	}
	return c.Snapshots[0].GetIndex(), nil
}

func lastIndex(c *Contents, snap walpb.Snapshot) uint64 {
	if n := len(c.Entries); n > 0 {
		return max(snap.GetIndex(), c.Entries[n-1].GetIndex())
	}
	return snap.GetIndex()
}

// createLog makes the log of a member that has none.
func (g *Group) createLog(metadata []byte, applied, term uint64) (*Contents, error) {
	hs, snap := raftpb.HardState{}, walpb.Snapshot{}
	if applied > 0 {
		cs := g.sm.ConfState()
		hs = raftpb.HardState{Term: new(term), Commit: new(applied)}
		snap = walpb.Snapshot{Index: new(applied), Term: new(term), ConfState: &cs}
	}
	l, err := g.store.Create(metadata, hs, snap)
	if err != nil {
		return nil, err
	}
	g.wal = l
	return &Contents{Metadata: metadata, HardState: hs, Snapshots: []walpb.Snapshot{snap}}, nil
}

// markFirst completes createLog.
func (g *Group) markFirst(c *Contents, applied, term uint64) (*Contents, error) {
	l, err := g.store.Open(walpb.Snapshot{})
	if err != nil {
		return nil, err
	}
	cs := g.sm.ConfState()
	c.HardState = raftpb.HardState{Term: new(term), Commit: new(applied)}
	c.Snapshots = append(c.Snapshots, walpb.Snapshot{Index: new(applied), Term: new(term), ConfState: &cs})
	if err := l.Mark(c.HardState, c.Snapshots[len(c.Snapshots)-1]); err != nil {
		_ = l.Close()
		return nil, err
	}
	g.wal = l
	return c, nil
}

// follows tells whether a log goes on after an entry.
func follows(c *Contents, snap walpb.Snapshot, index, term uint64) bool {
	if snap.GetIndex() == index {
		return snap.GetTerm() == term
	}
	held := c.After(index - 1)
	return len(held) > 0 && held[0].GetIndex() == index && held[0].GetTerm() == term
}

// adopt lets the log go on after a state that was fetched from another member and is ahead of all that the log holds, or of which the log holds
// a competing entry. What this member has promised is kept: the term and the vote in the hard state, and every entry of the log that can
// have been committed is in the state.
func (g *Group) adopt(c *Contents, applied, term uint64) (*Contents, error) {
	l, err := g.store.Open(c.Snapshots[len(c.Snapshots)-1])
	if err != nil {
		return nil, err
	}
	cs := g.sm.ConfState()
	c.HardState.Commit = new(max(c.HardState.GetCommit(), applied))
	if term > c.HardState.GetTerm() {
		c.HardState.Term, c.HardState.Vote = new(term), new(uint64(raft.None))
	}
	c.Snapshots, c.Entries = []walpb.Snapshot{{Index: new(applied), Term: new(term), ConfState: &cs}}, nil
	if err := l.Mark(c.HardState, c.Snapshots[0]); err != nil {
		_ = l.Close()
		return nil, err
	}
	g.wal = l
	return c, nil
}

// startRaft makes the Raft node from what log and state hold.
func (g *Group) startRaft(c *Contents, id uint64) error {
	applied, _ := g.sm.Applied()
	snap, _ := c.Newest(applied)
	hs := c.HardState
	hs.Commit = new(max(hs.GetCommit(), applied)) // only committed entries are applied; the commit index is not synced by itself
	entries := entryPointers(c.After(snap.GetIndex()))
	g.mem = newMemlog(hs, g.sm.ConfState(), snap.GetIndex(), snap.GetTerm(), entries)
	g.mem.snapshot = g.snapshotMetadata
	g.self = id
	g.hard, g.known = hs, hs.GetCommit()
	g.lastIndex = g.mem.last()
	g.appliedIndex, g.appliedTerm = g.sm.Applied()
	g.marked = snap.GetIndex()
	g.joint = len(g.sm.ConfState().VotersOutgoing) > 0
	g.applied.Store(applied)
	g.sending = map[uint64]*outgoing{}
	g.changes = map[uint64]*changing{}
	g.told = map[uint64]bool{}
	g.rounds = map[uint64]*round{}
	g.roundID = rand.Uint64()
	raw, err := raft.NewRawNode(&raft.Config{
		ID:                        id,
		ElectionTick:              g.cfg.ElectionTicks,
		HeartbeatTick:             1,
		Storage:                   g.mem,
		Applied:                   applied,
		AsyncStorageWrites:        true,
		MaxSizePerMsg:             maxMessage,
		MaxCommittedSizePerReady:  maxApplying,
		MaxUncommittedEntriesSize: maxUncommitted,
		MaxInflightMsgs:           maxInflight,
		MaxInflightBytes:          maxInflightSum,
		CheckQuorum:               true,
		PreVote:                   true,
		StepDownOnRemoval:         true,
		Logger:                    raftLogger{g.log},
	})
	if err != nil {
		return fmt.Errorf("start raft: %w", err)
	}
	g.raw = raw
	g.publish(raft.SoftState{})
	return nil
}
