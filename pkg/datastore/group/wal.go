package group

import (
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"syscall"
	"time"

	"go.etcd.io/etcd/server/v3/storage/wal"
	"go.etcd.io/etcd/server/v3/storage/wal/walpb"
	"go.etcd.io/raft/v3/raftpb"
	"go.uber.org/zap"
	"golang.org/x/sys/unix"
	"google.golang.org/protobuf/proto"

	"github.com/atollhq/atoll/internal/atomicfile"
	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/pkg/datastore/state"
)

// walStore keeps a log in etcd's write-ahead log, in a folder.
type walStore struct {
	dir string
	log *slog.Logger
}

// NewWAL is the LogStore that a group uses unless it is given another. etcd's tools can read its files.
func NewWAL(dir string, log *slog.Logger) LogStore { return &walStore{dir: dir, log: log} }

func (s *walStore) Read() (*Contents, error) {
	if err := s.uncache(); err != nil {
		return nil, err
	}
	c, _, err := scan(s.dir)
	return c, err
}

// uncache has the log read from the disk, see state.Uncache.
func (s *walStore) uncache() error {
	all, err := segments(s.dir)
	if err != nil {
		return err
	}
	for _, segment := range all {
		if err := state.Uncache(filepath.Join(s.dir, segment.name)); err != nil {
			return s.explain("read the log", err)
		}
	}
	return nil
}

func (s *walStore) Create(metadata []byte, hs raftpb.HardState, snap walpb.Snapshot) (Log, error) {
	w, err := wal.Create(zap.NewNop(), s.dir, metadata)
	if err != nil {
		return nil, s.explain("create the log", err)
	}
	l := &walLog{wal: w, store: s}
	if snap.GetIndex() > 0 {
		if err := l.Mark(hs, snap); err != nil {
			_ = w.Close()
			return nil, err
		}
	}
	return l, nil
}

func (s *walStore) Open(snap walpb.Snapshot) (Log, error) {
	_, torn, err := scan(s.dir)
	if err != nil {
		return nil, err
	}
	if torn.size > 0 {
		if err := erase(torn); err != nil {
			return nil, s.explain("cut off the torn end of the log", err)
		}
		s.log.Warn("cut off the torn end of the datastore's log: it was being written when power failed, and nobody was told that it was there", "bytes", torn.size)
	}
	w, err := s.openEnd(snap)
	if err != nil {
		return nil, err
	}
	return &walLog{wal: w, store: s, from: snap}, nil
}

// etcd's WAL gives the unused end of its last file back to the file system and takes it again. On a full disk the blocks are free only after
// the file system's next commit.
const (
	fullDiskTries = 5
	fullDiskPause = 200 * time.Millisecond
)

// openEnd opens the log for appending. The entries were read already (Read).
func (s *walStore) openEnd(snap walpb.Snapshot) (*wal.WAL, error) {
	w, err := s.tryOpenEnd(snap)
	for try := 0; noSpace(err) && try < fullDiskTries; try++ {
		time.Sleep(fullDiskPause)
		w, err = s.tryOpenEnd(snap)
	}
	return w, err
}

func (s *walStore) tryOpenEnd(snap walpb.Snapshot) (*wal.WAL, error) {
	// What a crash has left of files that were to come next takes space, and would pass for the one that is made now.
	for _, name := range nextNames {
		_ = os.Remove(filepath.Join(s.dir, name))
	}
	w, err := wal.Open(zap.NewNop(), s.dir, &snap)
	if err != nil {
		return nil, s.explain("open the log", err)
	}
	_, _, _, err = w.ReadAll() // brings the writer to the end
	if err == nil {
		return w, nil
	}
	_ = w.Close()
	if noSpace(err) {
		if dir, err := os.Open(s.dir); err == nil {
			_ = unix.Syncfs(int(dir.Fd()))
			_ = dir.Close()
		}
		return nil, s.explain("open the log", err)
	}
	return nil, fmt.Errorf("%w: %w", ErrDamaged, err)
}

func noSpace(err error) bool { return errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT) }

// erase overwrites a torn end with zeroes, as the file was before. etcd's own repair is not used: it cuts the file off after what it takes
// for a torn record, wherever that is.
func erase(torn tail) error {
	f, err := os.OpenFile(torn.path, os.O_RDWR, 0)
	if err != nil {
		return err
	}
	if _, err = f.WriteAt(make([]byte, torn.size), torn.at); err == nil {
		err = f.Sync()
	}
	return errors.Join(err, f.Close())
}

// explain adds to an error of the disk what to do about it.
func (s *walStore) explain(what string, err error) error {
	err = fmt.Errorf("%s: %w: %w", what, ErrDisk, err)
	if noSpace(err) {
		return remedy.Wrap(err, "free disk space on the file system of %s", s.dir)
	}
	return remedy.Wrap(err, "check the disk that holds %s; if it is broken, remove this member from the group and add a new one", s.dir)
}

// walLog is a WAL that is being appended to. Each write is [entries] [hard state] or [mark] [hard state], then one sync. The scan for
// damage relies on it.
type walLog struct {
	wal     *wal.WAL
	store   *walStore
	from    walpb.Snapshot // a mark that it has
	lacking int            // bytes of entries that were written without a next file
}

// nextNames are what etcd's WAL calls, in turns, the file that it allocates in the background as the next one. If the disk is full at that moment it
// does not try again, and the write that needs the file fails, however long there has been space again.
var nextNames = [...]string{"0.tmp", "1.tmp"}

// patience is how many bytes are written before a next file that is not there counts as one that does not come.
const patience = 1 << 20

// provide opens the log anew if its next file could not be allocated and there is room for it now.
func (l *walLog) provide(entries []raftpb.Entry) error {
	for _, name := range nextNames {
		if info, err := os.Stat(filepath.Join(l.store.dir, name)); err == nil && info.Size() >= wal.SegmentSizeBytes {
			l.lacking = 0
			return nil
		}
	}
	for i := range entries {
		l.lacking += proto.Size(&entries[i])
	}
	var disk unix.Statfs_t
	// Opening gives the unused end of the last file back and takes it again.
	if l.lacking < patience || unix.Statfs(l.store.dir, &disk) != nil || int64(disk.Bavail)*disk.Bsize < 2*wal.SegmentSizeBytes { //nolint:gosec // no disk is that large
		return nil
	}
	l.lacking = 0
	if err := l.Close(); err != nil {
		return err
	}
	w, err := l.store.openEnd(l.from)
	if err != nil {
		return err
	}
	l.wal = w
	l.store.log.Info("there is space for the next file of the datastore's log again")
	return nil
}

func (l *walLog) Save(hs raftpb.HardState, entries []raftpb.Entry) error {
	if err := l.provide(entries); err != nil {
		return err
	}
	if err := l.wal.Save(completeHardState(&hs), borrowEntries(entries)); err != nil {
		return l.store.explain("write the log", err)
	}
	if len(entries) > 0 {
		return nil // was synced
	}
	// etcd's WAL does not sync a commit index that comes alone.
	if err := l.wal.Sync(); err != nil {
		return l.store.explain("write the log", err)
	}
	return nil
}

func (l *walLog) Mark(hs raftpb.HardState, snap walpb.Snapshot) error {
	hs.Commit = new(max(hs.GetCommit(), snap.GetIndex()))
	if err := l.wal.SaveSnapshot(&snap); err != nil { // syncs
		return l.store.explain("write the log", err)
	}
	l.from = snap
	return l.Save(hs, nil)
}

func (l *walLog) Release(index uint64) error {
	if err := l.wal.ReleaseLockTo(index); err != nil {
		return fmt.Errorf("release the log: %w", err)
	}
	all, err := segments(l.store.dir)
	if err != nil {
		return err
	}
	// As ReleaseLockTo decides: the last file that begins below index stays, and all after it.
	keep := len(all) - 1
	for i := range all {
		if all[i].index >= index {
			keep = i - 1
			break
		}
	}
	// The oldest first, so that what is left has no gaps whenever power fails.
	for i := range all[:max(0, keep)] {
		if err := os.Remove(filepath.Join(l.store.dir, all[i].name)); err != nil {
			return fmt.Errorf("release the log: %w", err)
		}
		if err := atomicfile.SyncDir(l.store.dir); err != nil {
			return fmt.Errorf("release the log: %w", err)
		}
	}
	return nil
}

func (l *walLog) Close() error {
	if err := l.wal.Close(); err != nil {
		return l.store.explain("close the log", err)
	}
	return nil
}
