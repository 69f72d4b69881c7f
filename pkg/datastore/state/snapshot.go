package state

import (
	"cmp"
	"context"
	"database/sql/driver"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"

	"github.com/atollhq/atoll/internal/atomicfile"
	"github.com/atollhq/atoll/internal/remedy"
)

// Snapshot writes a copy of the state to a new file at path: one moment of it. Applying goes on meanwhile. The file is for sending and is not synced:
// mostly it is gone again before it has worn the disk.
// Errors: ErrDamaged if a value is wrong or a row is missing. Nobody could be filled from such a copy, or be restored.
func (s *State) Snapshot(ctx context.Context, path string) (meta SnapshotMetadata, err error) {
	if _, err := os.Lstat(path); err == nil {
		return meta, fmt.Errorf("snapshot to %s: %w", path, os.ErrExist)
	}
	if err := s.Flush(ctx); err != nil {
		return meta, fmt.Errorf("snapshot to %s: %w", path, err)
	}
	leave, err := s.enter()
	if err != nil {
		return meta, err
	}
	defer leave()
	if err := s.copyTo(ctx, path); err != nil {
		return meta, errors.Join(fmt.Errorf("snapshot to %s: %w", path, s.blame(err)), removeDatabase(path))
	}
	c, err := readOnly(path)
	if err != nil {
		return meta, err
	}
	m, err := readMeta(ctx, c)
	return m.snapshot(), errors.Join(err, c.close())
}

// LeaveFree is what a copy of the state leaves of the disk, in bytes. Raft's log allocates its next file at any moment, and SQLite's own log grows.
const LeaveFree = 32 << 20

// roomFor returns an error unless a copy of the state fits into a folder.
func (f *files) roomFor(ctx context.Context, dir string) error {
	var disk unix.Statfs_t
	if err := unix.Statfs(dir, &disk); err != nil {
		return fmt.Errorf("look at the disk: %w", err)
	}
	free := int64(disk.Bavail) * disk.Bsize //nolint:gosec // no disk is that large
	return f.read(ctx, func(c *conn) error {
		pages, size, unused, err := pageFigures(context.Background(), c)
		if need := (pages-unused)*size + LeaveFree; err == nil && free < need {
			err = remedy.Wrap(fmt.Errorf("a copy of the data needs %d MiB of free disk space, and there are %d: %w", need>>20+1, free>>20, unix.ENOSPC),
				"free disk space on the file system of %s", dir)
		}
		return err
	})
}

func (s *State) copyTo(ctx context.Context, path string) error {
	s.point("state:snapshot:begin")
	if err := s.db.roomFor(ctx, filepath.Dir(path)); err != nil {
		return err
	}
	// SQLite would copy what is wrong, so all values are read beside it. Where damage is known they are read first: it may be asked again and again.
	if s.rotten.Load() != nil {
		if err := s.apart(ctx, s.inspect); err != nil {
			return err
		}
	}
	if err := makePrivate(path); err != nil {
		return err
	}
	inspected := make(chan error, 1)
	go func() { inspected <- s.apart(ctx, s.inspect) }()
	err := s.apart(ctx, func(ctx context.Context, c *conn) error { return c.exec(ctx, "VACUUM INTO ?", path) })
	if err = cmp.Or(<-inspected, err); err == nil {
		s.point("state:snapshot:written")
	}
	return err
}

// apart lends work, which does not change the state's file, a connection of its own: a cancelled statement spoils one.
func (s *State) apart(ctx context.Context, work func(context.Context, *conn) error) error {
	c, err := dial(s.db.path, nil, "busy_timeout(5000)", "cache_size(-2048)", "synchronous(off)")
	if err != nil {
		return err
	}
	return errors.Join(work(ctx, c), c.close())
}

// inspect reads all rows. What it finds takes the place of the damage that Status tells of: values may have been made again since.
func (s *State) inspect(ctx context.Context, c *conn) error {
	err := checkValues(ctx, c)
	switch {
	case err == nil:
		s.rotten.Store(nil)
	case errors.Is(err, ErrDamaged):
		err = remedy.Instead(err, "with other members: nothing, this one is filled anew; alone: have the keys that are named made again or delete them, else restore a snapshot; a failing disk is the usual cause")
		_ = s.blame(err) // the log hears of it once
		s.rotten.Store(&err)
	}
	return err
}

func (m *meta) snapshot() SnapshotMetadata {
	return SnapshotMetadata{Index: new(m.applied), Term: new(m.term), ConfState: new(copyConf(m.confState))}
}

// VerifySnapshot proves that the file at path is a whole state: its structure, its tables and no others, every row's sum. It may
// hold anything at all; nothing in it is run, and no more than a row of it is in memory at a time, beside the keys.
func VerifySnapshot(ctx context.Context, path string) (SnapshotMetadata, error) {
	return VerifySaved(ctx, path, 0)
}

// VerifySaved is VerifySnapshot for a file that has more bytes behind the state, such as a sum.
func VerifySaved(ctx context.Context, path string, more int64) (SnapshotMetadata, error) {
	v, err := verify(ctx, path, more)
	return v.Metadata, err
}

// Verified is what was read of a snapshot while it was verified, so that it need not be read again. It holds all keys, and serves one InstallVerified.
type Verified struct {
	Metadata SnapshotMetadata
	data     *data
	garbage  []int64
}

// Verify is VerifySnapshot for who may install the file afterwards.
func Verify(ctx context.Context, path string) (Verified, error) { return verify(ctx, path, 0) }

func verify(ctx context.Context, path string, more int64) (v Verified, err error) {
	if err = checkHeader(path, more); err == nil {
		err = readSnapshot(ctx, path, checkFile)
	}
	if err == nil {
		v.data, v.garbage, err = loadAndCheck(ctx, path)
	}
	if err != nil {
		return Verified{}, fmt.Errorf("verify snapshot %s: %w", path, asDamage(err))
	}
	v.Metadata = v.data.snapshot()
	return v, nil
}

// loadAndCheck reads the values beside the keys, once the structure is known to be sound: pages that point at one another have rows without end.
func loadAndCheck(ctx context.Context, path string) (d *data, garbage []int64, err error) {
	if err := readSnapshot(ctx, path, quickCheck); err != nil {
		return nil, nil, err
	}
	values := make(chan error, 1)
	go func() { values <- readSnapshot(ctx, path, checkValues) }()
	err = readSnapshot(ctx, path, func(ctx context.Context, c *conn) (err error) {
		d, garbage, err = load(ctx, c)
		return err
	})
	return d, garbage, cmp.Or(err, <-values)
}

// readSnapshot lends work a connection to a file that nobody writes.
func readSnapshot(ctx context.Context, path string, work func(context.Context, *conn) error) error {
	c, err := readOnly(path)
	if err != nil {
		return err
	}
	return errors.Join(work(ctx, c), c.close())
}

// checkHeader looks at what SQLite would take on trust: that the file is as long as it says.
func checkHeader(path string, more int64) error {
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil {
		return err
	}
	var head [100]byte
	if _, err := f.ReadAt(head[:], 0); err != nil || string(head[:16]) != "SQLite format 3\x00" {
		return damaged("it is not a database")
	}
	size := int64(head[16])<<8 | int64(head[17])
	if size == 1 {
		size = 65536
	}
	pages := int64(head[28])<<24 | int64(head[29])<<16 | int64(head[30])<<8 | int64(head[31])
	if size < 512 || pages*size+more != info.Size() {
		return damaged("it is %d bytes long and should be %d", info.Size(), pages*size+more)
	}
	return nil
}

func quickCheck(ctx context.Context, c *conn) error {
	return c.query(ctx, "PRAGMA quick_check(1)", func(row []driver.Value) error {
		if found := text(row[0]); found != "ok" {
			return damaged("%s", found)
		}
		return nil
	})
}

// Install replaces the whole state by the snapshot at path, which it verifies and consumes; path is on the file system of the
// state's folder. The member keeps its own ID. Readers wait meanwhile. A crash leaves the old state or the new one.
// It must not run beside Apply. A snapshot that is damaged, of another group (a member of group 0 takes any) or older than what is
// applied is refused, and nothing changes. One that has failed takes an older one, too.
func (s *State) Install(ctx context.Context, path string) error {
	v, err := Verify(ctx, path)
	if err != nil {
		return err
	}
	return s.InstallVerified(ctx, path, v)
}

// InstallVerified is Install for a file that has not changed since Verify, but for its name.
func (s *State) InstallVerified(ctx context.Context, path string, v Verified) (err error) {
	defer func() {
		if err != nil {
			err = fmt.Errorf("install snapshot %s: %w", path, err)
		}
	}()
	s.point("state:install:begin")
	m, own := v.data.meta, s.Identity()
	if own.ClusterID != 0 && own.ClusterID != m.clusterID {
		return fmt.Errorf("it belongs to group %x, this member to %x", m.clusterID, own.ClusterID)
	}
	if applied, _ := s.Applied(); m.applied < applied && s.failure() == nil {
		return fmt.Errorf("it ends at entry %d, this member is at %d", m.applied, applied)
	}
	if err := stamp(path, own.MemberID); err != nil {
		return err
	}
	select {
	case s.disk <- struct{}{}:
	case <-ctx.Done():
		return ctx.Err()
	}
	v.data.memberID = own.MemberID
	err = s.replace(path, v)
	<-s.disk
	if err != nil {
		return err
	}
	s.progress.wake()
	s.room.wake()
	if s.cfg.OnReset != nil {
		s.cfg.OnReset()
	}
	return nil
}

// Place makes a snapshot, which was verified, the state of dir, that of a member which does not run. It consumes the file, which is on the same file
// system. One rename does it: before it dir is as it was, and after it Open finds the new state, whenever power fails.
func Place(dir, path string, memberID uint64) error {
	unlock, err := lockFolder(dir)
	if err != nil {
		return err
	}
	defer unlock()
	err = stamp(path, memberID)
	if err == nil {
		err = os.Rename(path, filepath.Join(dir, installName))
	}
	if err == nil {
		err = atomicfile.SyncDir(dir)
	}
	if err != nil {
		return fmt.Errorf("install snapshot %s: %w", path, err)
	}
	return nil
}

// stamp writes this member's ID into a snapshot and syncs it.
func stamp(path string, memberID uint64) error {
	c, err := dial(path, nil, "journal_mode(delete)", "synchronous(full)", "trusted_schema(0)")
	if err != nil {
		return err
	}
	if err := errors.Join(setLocal(c, memberID), c.close()); err != nil {
		return err
	}
	return syncFile(path)
}

// replace moves the stamped snapshot into place. From the first rename on it is the state: whatever goes wrong afterwards, the
// next Open finishes it, so an error then ends this State.
func (s *State) replace(path string, v Verified) error {
	s.files.Lock()
	defer s.files.Unlock()
	if s.db == nil {
		return ErrClosed
	}
	dir := s.cfg.Dir
	s.point("state:install:stamped")
	if err := os.Rename(path, filepath.Join(dir, installName)); err != nil {
		return err
	}
	err := atomicfile.SyncDir(dir)
	if err == nil {
		s.point("state:install:marked")
		s.complain("close the old file", s.db.close()) // what it could not move from its log is not wanted any more
		err = finishInstall(dir, s.point)
	}
	var db *files
	if err == nil {
		db, err = openFiles(filepath.Join(dir, fileName))
	}
	if err != nil {
		s.db = nil
		s.fail(err)
		return err
	}
	s.mu.Lock()
	s.adopt(db, v.data, v.garbage)
	s.failed.Store(nil)
	s.mu.Unlock()
	s.point("state:install:done")
	return nil
}

// finishInstall puts a marked snapshot in the place of the old file. Every step can be done again after a crash.
func finishInstall(dir string, point func(string)) error {
	marked, path := filepath.Join(dir, installName), filepath.Join(dir, fileName)
	if _, err := os.Stat(marked); errors.Is(err, os.ErrNotExist) {
		return nil
	} else if err != nil {
		return fmt.Errorf("finish the installation of a snapshot: %w", err)
	}
	if err := removeDatabase(path); err != nil { // its write-ahead log first: it must never meet the new file
		return err
	}
	if err := atomicfile.SyncDir(dir); err != nil {
		return err
	}
	point("state:install:removed")
	if err := os.Rename(marked, path); err != nil {
		return fmt.Errorf("finish the installation of a snapshot: %w", err)
	}
	point("state:install:renamed")
	return atomicfile.SyncDir(dir)
}

// Defragment rewrites the file without its gaps. It needs room for a second copy meanwhile; readers and Apply go on.
func (s *State) Defragment(ctx context.Context) error {
	err := s.withDisk(ctx, func() error {
		if err := s.flush(false); err != nil {
			return err
		}
		if err := s.db.roomFor(ctx, s.cfg.Dir); err != nil {
			return err
		}
		s.point("state:defragment:begin")
		if err := s.db.writer.exec(context.Background(), "VACUUM"); err != nil {
			return err
		}
		s.point("state:defragment:written")
		return s.db.writer.exec(context.Background(), "PRAGMA wal_checkpoint(TRUNCATE)")
	})
	if err != nil {
		return fmt.Errorf("defragment the state: %w", err)
	}
	return nil
}

// Size returns the bytes of the file, and of those the ones in use.
func (s *State) Size(ctx context.Context) (file, inUse int64, err error) {
	leave, err := s.enter()
	if err != nil {
		return 0, 0, err
	}
	defer leave()
	err = s.db.read(ctx, func(c *conn) error {
		pages, size, free, err := pageFigures(context.Background(), c)
		file, inUse = pages*size, (pages-free)*size
		return err
	})
	if err != nil {
		return 0, 0, fmt.Errorf("ask for the size of the state: %w", s.blame(err))
	}
	return file, inUse, nil
}
