package state

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/atollhq/atoll/internal/remedy"
)

const readers = 4 // connections that read the file

// limits are fixed but for tests. All but the commands are in bytes.
type limits struct {
	flush      int64 // so much unflushed starts a flush early
	commands   int64 // or so many commands
	hold       int64 // beyond so much unflushed, Apply waits
	checkpoint int64 // of SQLite's write-ahead log: beyond, its content moves into the file
	stubborn   int64 // beyond, readers are waited for so that it can shrink
	vacuum     int64 // free space in the file that is not worth giving back
}

func usualLimits() limits {
	return limits{flush: 4 << 20, commands: 5000, hold: 32 << 20, checkpoint: 4 << 20, stubborn: 64 << 20, vacuum: 32 << 20}
}

// State is the state machine. Locks are taken in the order in which they are declared.
type State struct {
	cfg    Config
	limits limits
	log    *slog.Logger
	unlock func() // of the folder

	disk  chan struct{} // held by whoever writes the file: the keeper, Sync, Install and so on; a channel so that waiting heeds a context
	files sync.RWMutex  // held for reading while the connections are used, for writing while they change
	db    *files        // nil: closed

	mu       sync.RWMutex // guards what follows
	d        *data
	gen      uint64 // counts installs: what was collected under another one is not to be found in the file
	epoch    uint64 // counts compactions, see pins
	dirty    changes
	flushed  meta // what the file holds
	synced   uint64
	garbage  []garbage
	flushErr error

	values   *cache
	pins     pins
	progress notifier // applied moved
	room     notifier // a flush went well, or the state failed or closes
	kick     chan struct{}
	commands atomic.Int64 // since the latest flush
	failed   atomic.Pointer[error]
	rotten   atomic.Pointer[error] // the first thing in the file that could not be read
	ending   chan struct{}         // nobody makes room any more
	closing  chan struct{}
	kept     sync.WaitGroup
	ended    sync.Once
	closed   sync.Once
}

// garbage are rows that a compaction left to delete: not before the file knows of the compaction (applied), and not while readers
// from before it (epoch) are at work.
type garbage struct {
	ids     []int64
	epoch   uint64
	applied uint64
}

// Open reads the state in cfg.Dir into memory. A snapshot that was being installed when the power failed is put in place first.
func Open(ctx context.Context, cfg Config, log *slog.Logger) (_ *State, err error) {
	if cfg.CacheBytes == 0 {
		cfg.CacheBytes = 32 << 20
	}
	if cfg.RingBytes == 0 {
		cfg.RingBytes = 8 << 20
	}
	if cfg.FlushEvery == 0 {
		cfg.FlushEvery = 10 * time.Second
	}
	if cfg.Dir, err = filepath.Abs(cfg.Dir); err != nil {
		return nil, fmt.Errorf("open state: %w", err)
	}
	if !Exists(cfg.Dir) {
		return nil, fmt.Errorf("open state in %s: %w", cfg.Dir, fs.ErrNotExist)
	}
	unlock, err := lockFolder(cfg.Dir)
	if err != nil {
		return nil, err
	}
	s := &State{
		cfg: cfg, limits: usualLimits(), log: log, unlock: unlock, disk: make(chan struct{}, 1), values: newCache(cfg.CacheBytes), kick: make(chan struct{}, 1),
		ending: make(chan struct{}), closing: make(chan struct{}), dirty: changes{leases: map[int64]bool{}},
	}
	if err := s.start(ctx); err != nil {
		unlock()
		return nil, fmt.Errorf("open state in %s: %w", cfg.Dir, err)
	}
	s.kept.Go(s.keep)
	return s, nil
}

func (s *State) start(ctx context.Context) error {
	if err := finishInstall(s.cfg.Dir, s.point); err != nil {
		return err
	}
	path := filepath.Join(s.cfg.Dir, fileName)
	for _, file := range []string{path, path + "-wal"} {
		if err := Uncache(file); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return remedy.Wrap(err, "check the disk that holds %s", s.cfg.Dir)
		}
	}
	readAhead(path)
	err := s.load(ctx)
	if !s.cfg.Salvage || !errors.Is(err, ErrSalvageable) {
		return err
	}
	s.log.Error("the datastore's file is damaged, and what can be read of it goes into a new one", "err", err)
	lost, failed := salvage(ctx, s.cfg.Dir, s.point)
	if failed != nil {
		return errors.Join(failed, err)
	}
	err = s.load(ctx)
	_ = s.blame(lost)
	return err
}

func (s *State) load(ctx context.Context) error {
	db, err := openFiles(filepath.Join(s.cfg.Dir, fileName))
	if err != nil {
		return asDamage(err)
	}
	d, rows, err := db.load(ctx)
	if err != nil {
		return errors.Join(err, db.close())
	}
	s.adopt(db, d, rows)
	return nil
}

// adopt makes what was loaded the state. The caller holds all locks, or is alone.
func (s *State) adopt(db *files, d *data, rows []int64) {
	s.db, s.d = db, d
	s.gen++
	s.epoch++
	s.dirty = changes{leases: map[int64]bool{}}
	s.flushed, s.synced, s.flushErr = d.meta, 0, nil
	s.garbage = nil
	if len(rows) > 0 {
		s.garbage = []garbage{{ids: rows, epoch: 0, applied: d.applied}}
	}
	s.values.clear()
	s.rotten.Store(nil)
}

// Close flushes, syncs and closes. What a full disk or an ended ctx keeps from being flushed comes back from the Raft log.
func (s *State) Close(ctx context.Context) (err error) {
	s.closed.Do(func() {
		close(s.closing)
		s.room.wake()
		s.kept.Wait()
		if s.failure() == nil {
			_, _, _, err = s.Sync(ctx)
		}
		s.disk <- struct{}{}
		s.files.Lock()
		if s.db != nil { // a failed Install closes it too
			err = errors.Join(err, s.db.close())
			s.db = nil
		}
		s.files.Unlock()
		<-s.disk
		s.progress.wake()
		s.unlock()
	})
	if err != nil {
		err = fmt.Errorf("close state: %w", err)
	}
	return err
}

// StopWaiting has Apply err with ErrClosed, now and later, where it would wait for the file to catch up: its caller wants to end, and the disk may be full
// for long. All else goes on until Close.
func (s *State) StopWaiting() { s.ended.Do(func() { close(s.ending) }) }

// enter keeps the connections open until leave.
func (s *State) enter() (leave func(), err error) {
	s.files.RLock()
	if s.db == nil {
		s.files.RUnlock()
		return nil, ErrClosed
	}
	return s.files.RUnlock, nil
}

// fail stops the state: memory may be ahead of what can ever be written.
func (s *State) fail(err error) {
	if s.failed.CompareAndSwap(nil, &err) {
		s.log.Error("the state can not go on", "err", err)
		s.room.wake()
		s.progress.wake()
	}
}

func (s *State) failure() error {
	if p := s.failed.Load(); p != nil {
		return *p
	}
	return nil
}

// blame notes that something in the file could not be read, if err says so, and returns it. The state goes on: the rest of it is right, and what a
// value is does not matter to commands, but for the few that ask for it. Status tells those who can have the member filled anew.
func (s *State) blame(err error) error {
	if err = asDamage(err); errors.Is(err, ErrDamaged) && s.rotten.CompareAndSwap(nil, &err) {
		s.log.Error("a part of the datastore's file is damaged", "err", err)
	}
	return err
}

func (s *State) point(label string) {
	if s.cfg.FailPoint != nil {
		s.cfg.FailPoint(label)
	}
}

// Applied returns the latest Raft entry whose effect readers see.
func (s *State) Applied() (index, term uint64) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.d.applied, s.d.term
}

// WaitApplied returns when index is applied.
func (s *State) WaitApplied(ctx context.Context, index uint64) error {
	for {
		moved := s.progress.next()
		if applied, _ := s.Applied(); applied >= index {
			return nil
		}
		if err := s.failure(); err != nil {
			return err
		}
		select {
		case <-moved:
		case <-s.closing:
			return ErrClosed
		case <-ctx.Done():
			return fmt.Errorf("wait for entry %d to be applied: %w", index, ctx.Err())
		}
	}
}

// Revision returns the store's revision (1 when empty, as in etcd) and the one it is compacted to (-1 when it never was).
func (s *State) Revision() (current, compacted int64) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.d.revision, s.d.compacted
}

// Leases returns all leases by ID.
func (s *State) Leases() []Lease {
	s.mu.RLock()
	defer s.mu.RUnlock()
	all := make([]Lease, 0, len(s.d.leases))
	for _, id := range slices.Sorted(maps.Keys(s.d.leases)) {
		all = append(all, Lease{ID: id, TTL: time.Duration(s.d.leases[id].ttl) * time.Second})
	}
	return all
}

// Lease returns one lease; false when there is none.
func (s *State) Lease(id int64) (Lease, bool) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	l := s.d.leases[id]
	if l == nil {
		return Lease{}, false
	}
	return Lease{ID: id, TTL: time.Duration(l.ttl) * time.Second}, true
}

// LeaseKeys returns the keys that go with a lease, sorted; false when there is no such lease.
func (s *State) LeaseKeys(id int64) (keys [][]byte, ok bool) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	l := s.d.leases[id]
	if l == nil {
		return nil, false
	}
	for _, key := range slices.Sorted(maps.Keys(l.keys)) {
		keys = append(keys, []byte(key))
	}
	return keys, true
}

// Members returns copies of all members, by ID.
func (s *State) Members() []*pb.Member {
	s.mu.RLock()
	defer s.mu.RUnlock()
	all := make([]*pb.Member, 0, len(s.d.members))
	for _, id := range slices.Sorted(maps.Keys(s.d.members)) {
		all = append(all, copyMember(s.d.members[id]))
	}
	return all
}

func copyMember(m *pb.Member) *pb.Member {
	return &pb.Member{ID: m.ID, Name: m.Name, PeerURLs: slices.Clone(m.PeerURLs), ClientURLs: slices.Clone(m.ClientURLs), IsLearner: m.IsLearner}
}

// Removed tells that a member with this ID was removed, so that the ID is never to be used again.
func (s *State) Removed(id uint64) bool {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.d.removed[id]
}

// ConfState returns Raft's configuration as of the applied index.
func (s *State) ConfState() raftpb.ConfState {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return copyConf(s.d.confState)
}

func copyConf(cs raftpb.ConfState) raftpb.ConfState {
	cs.Voters, cs.Learners = slices.Clone(cs.Voters), slices.Clone(cs.Learners)
	cs.VotersOutgoing, cs.LearnersNext = slices.Clone(cs.VotersOutgoing), slices.Clone(cs.LearnersNext)
	cs.AutoLeave = new(cs.GetAutoLeave()) // always set, so that the stored bytes stay those of earlier releases
	return cs
}

// Identity returns the group's ID and this member's.
func (s *State) Identity() Identity {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return Identity{ClusterID: s.d.clusterID, MemberID: s.d.memberID}
}

// Full tells that creations and updates are refused, on every member alike: too few members have room.
func (s *State) Full() bool {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.d.full()
}

// ClusterVersion returns what the latest ClusterVersionSet said, or "".
func (s *State) ClusterVersion() string {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.d.clusterVersion
}

// Alarms returns the raised alarms.
func (s *State) Alarms() []*pb.AlarmMember {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.d.listAlarms(pb.AlarmType_NONE)
}

// Status returns figures about the state.
func (s *State) Status() Status {
	var wal int64
	if info, err := os.Stat(filepath.Join(s.cfg.Dir, fileName+"-wal")); err == nil {
		wal = info.Size()
	}
	var damage error
	if p := s.rotten.Load(); p != nil {
		damage = *p
	}
	s.mu.RLock()
	defer s.mu.RUnlock()
	left := 0
	for _, g := range s.garbage {
		left += len(g.ids)
	}
	return Status{
		AppliedIndex: s.d.applied, AppliedTerm: s.d.term, Revision: s.d.revision, Compacted: s.d.compacted,
		FlushedIndex: s.flushed.applied, SyncedIndex: s.synced, Keys: s.d.index.live, Versions: s.d.index.versions,
		UnflushedBytes: s.d.ring.unflushed, CachedBytes: s.values.size(), Garbage: left, WALBytes: wal, FlushErr: s.flushErr, Failed: s.failure(), Damage: damage,
	}
}

// notifier wakes all who wait.
type notifier struct {
	mu sync.Mutex
	ch chan struct{}
}

// next returns a channel that the next wake closes.
func (n *notifier) next() <-chan struct{} {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.ch == nil {
		n.ch = make(chan struct{})
	}
	return n.ch
}

func (n *notifier) wake() {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.ch != nil {
		close(n.ch)
		n.ch = nil
	}
}

// pins count the readers that may still want rows from the file, by the epoch in which they looked into the index.
// Rows that a later compaction frees stay until they are done.
type pins struct {
	mu     sync.Mutex
	counts map[uint64]int
}

// hold is called under State.mu, so that epoch is the one of what the reader saw.
func (p *pins) hold(epoch uint64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.counts == nil {
		p.counts = map[uint64]int{}
	}
	p.counts[epoch]++
}

func (p *pins) release(epoch uint64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.counts[epoch]--; p.counts[epoch] == 0 {
		delete(p.counts, epoch)
	}
}

// before tells that a reader of an earlier epoch is at work.
func (p *pins) before(epoch uint64) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	for e := range p.counts {
		if e < epoch {
			return true
		}
	}
	return false
}
