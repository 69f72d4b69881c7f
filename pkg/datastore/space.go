package datastore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"time"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	"golang.org/x/sys/unix"

	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/pkg/datastore/etcdapi"
	"github.com/atollhq/atoll/pkg/datastore/group"
	"github.com/atollhq/atoll/pkg/datastore/state"
)

const (
	spaceEvery = 5 * time.Second
	// minFree is the default of Config.MinFreeBytes: what the log, SQLite's own log and a flush need to go on for a while, in bytes. Twice as much ends the alarm.
	minFree = 64 << 20
	// reserve is kept in a file for a start on a full disk. The log has room of its own, so a member that runs does without.
	reserve = 32 << 20
)

func reserveFile(dir string) string { return filepath.Join(dir, "reserve") }

// freeBytes returns how many bytes of the disk are free.
func freeBytes(dir string) (int64, error) {
	var fs unix.Statfs_t
	if err := unix.Statfs(dir, &fs); err != nil {
		return 0, fmt.Errorf("look at the disk: %w", err)
	}
	return int64(fs.Bavail) * fs.Bsize, nil //nolint:gosec // no disk is that large
}

// UseReserve gives up what the member in dir keeps for a start on a full disk, if the disk is full. A node without a datastore does not run, and only one that
// runs throws away what fills the disk. Who writes before the datastore starts calls it, too.
func UseReserve(dir string, log *slog.Logger) error {
	left, err := freeBytes(dir)
	if errors.Is(err, fs.ErrNotExist) { // a first start
		return nil
	}
	if err != nil || left > reserve/2 {
		return err
	}
	err = os.Remove(reserveFile(dir))
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("make room in the datastore's directory: %w", err)
	}
	log.Warn("the disk is full, this server starts on its reserve", "freeBytes", left, "reserveBytes", reserve)
	return nil
}

// keepReserve makes the reserve when there is plenty of room.
func keepReserve(dir string, left int64) error {
	path := reserveFile(dir)
	if _, err := os.Lstat(path); err == nil || left < 2*minFree+reserve {
		return nil
	}
	file, err := os.OpenFile(path, os.O_CREATE|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	defer file.Close()
	if err := unix.Fallocate(int(file.Fd()), 0, 0, reserve); err != nil {
		return errors.Join(err, os.Remove(path))
	}
	return nil
}

// makeRoom gives up what the member in dir, which does not run, can do without, as much as it takes until so many bytes are free: what a crash has left of
// copies, files that a repair has replaced, the reserve, and what a salvage has kept of lost values if whole says that the other member has them all, which takes
// long to find out. Errors: ENOSPC if that is not enough; then all of it stays.
func makeRoom(dir string, bytes int64, whole func() bool, log *slog.Logger) error {
	free, err := freeBytes(dir)
	if err != nil || free >= bytes {
		return err
	}
	room := free
	var unneeded []string
	for _, name := range []string{fetchedName, etcdapi.SnapshotFolder + "*", group.OutgoingPrefix + "*", asidePrefix + "*", filepath.Base(reserveFile(dir)), state.DamagedName} {
		found, err := filepath.Glob(filepath.Join(dir, name))
		if err != nil {
			return err
		}
		for _, path := range found {
			room += sizeOf(path)
		}
		if unneeded = append(unneeded, found...); room >= bytes {
			break
		}
	}
	if room < bytes || slices.Contains(unneeded, damagedFile(dir)) && !whole() {
		return remedy.Wrap(fmt.Errorf("the data of the other members needs %d MiB of free disk space, and there are %d: %w", bytes>>20+1, free>>20, unix.ENOSPC), "free disk space on the file system of %s", dir)
	}
	for _, path := range unneeded {
		err = errors.Join(err, os.RemoveAll(path))
	}
	if err != nil {
		return fmt.Errorf("make room in the datastore's directory: %w", err)
	}
	log.Warn("removed to make room for data from another member", "paths", unneeded)
	return nil
}

// sizeOf adds up the bytes of a file, or of all files in a folder.
func sizeOf(path string) (bytes int64) {
	_ = filepath.Walk(path, func(_ string, info fs.FileInfo, err error) error {
		if err == nil && info.Mode().IsRegular() {
			bytes += info.Size()
		}
		return nil
	})
	return bytes
}

// removeMatching removes what has such a name in dir, and returns what is gone.
func removeMatching(dir, pattern string) (removed []string, err error) {
	found, err := filepath.Glob(filepath.Join(dir, pattern))
	for _, path := range found {
		if failed := os.RemoveAll(path); failed != nil {
			err = errors.Join(err, failed)
		} else {
			removed = append(removed, path)
		}
	}
	return removed, err
}

// giveUpDamaged removes what is kept of damaged files, but for one that may have what the data lacks, and tells whether any is gone. Where reading all values
// takes too long that one stays, too: the alarm waits for this.
func (m *member) giveUpDamaged(ctx context.Context) bool {
	removed, err := removeMatching(m.cfg.Dir, asidePrefix+"*") // other members had everything
	if damaged := damagedFile(m.cfg.Dir); err == nil && exists(damaged) && time.Since(m.valuesRead) > mendAgain {
		m.valuesRead = time.Now()
		soon, cancel := context.WithTimeout(ctx, spaceEvery)
		defer cancel()
		var lost []string
		if lost, err = m.state.Lost(soon); err == nil && len(lost) == 0 {
			if err = os.Remove(damaged); err == nil {
				removed = append(removed, damaged)
			}
		}
	}
	if err != nil && ctx.Err() == nil {
		m.log.Warn("damaged files of before not removed from a disk that is nearly full", "err", err)
	}
	if len(removed) > 0 {
		m.log.Warn("the disk is nearly full: damaged files of before were removed", "paths", removed)
	}
	return len(removed) > 0
}

// damagedFile is what a start has replaced by all that could be read of it.
func damagedFile(dir string) string { return filepath.Join(dir, state.DamagedName) }

// moveDamaged adds to the remedy for a full disk what is left to a person.
func moveDamaged(dir string) string {
	if damaged := damagedFile(dir); exists(damaged) {
		return "; " + damaged + " has what is left of a damaged file: move it to another disk"
	}
	return ""
}

func exists(path string) bool {
	_, err := os.Stat(path)
	return err == nil
}

// watchSpace raises this member's NOSPACE alarm while its disk or its quota is nearly used up, and takes it back afterwards.
func (m *member) watchSpace(ctx context.Context, started func()) error {
	started()
	tick := time.NewTicker(spaceEvery)
	defer tick.Stop()
	for {
		if err := m.checkSpace(ctx); err != nil && ctx.Err() == nil {
			m.log.Debug("space not checked", "err", err)
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
			return nil
		}
	}
}

func (m *member) checkSpace(ctx context.Context) error {
	free, err := freeBytes(m.cfg.Dir)
	if err != nil {
		return err
	}
	if free < 2*minFree && m.giveUpDamaged(ctx) { // there is no alarm yet, or this ends it
		return nil // the next look says whether that was enough
	}
	ctx, cancel := context.WithTimeout(ctx, spaceEvery)
	defer cancel()
	if err := keepReserve(m.cfg.Dir, free); err != nil { // some file systems cannot
		m.log.Debug("no space kept for a start on a full disk", "err", err)
	}
	_, used, err := m.state.Size(ctx)
	if err != nil {
		return err
	}
	raised := m.hasAlarm(etcdserverpb.AlarmType_NOSPACE)
	switch spaceVerdict(free, cmp.Or(m.cfg.MinFreeBytes, minFree), used, m.cfg.QuotaBytes, raised) {
	case raise:
		m.log.Error("no space left for the datastore: creating and changing objects is refused while a majority of the members lacks it", "freeBytes", free, "usedBytes", used, "quotaBytes", m.cfg.QuotaBytes)
		return m.setAlarm(ctx, etcdserverpb.AlarmRequest_ACTIVATE, etcdserverpb.AlarmType_NOSPACE, m.state.Identity().MemberID)
	case lower:
		if err := m.setAlarm(ctx, etcdserverpb.AlarmRequest_DEACTIVATE, etcdserverpb.AlarmType_NOSPACE, m.state.Identity().MemberID); err != nil {
			return err
		}
		m.log.Info("there is space again", "freeBytes", free, "usedBytes", used)
	}
	return nil
}

type verdict int

const (
	keep verdict = iota
	raise
	lower
)

// spaceVerdict decides on the alarm. Sizes in bytes; the way back is longer than the way in, so that it does not flap.
func spaceVerdict(free, least, used, quota int64, raised bool) verdict {
	switch {
	case !raised && (free < least || used > quota):
		return raise
	case raised && free > 2*least && used < quota-quota/10:
		return lower
	}
	return keep
}

func (m *member) hasAlarm(kind etcdserverpb.AlarmType) bool {
	self := m.state.Identity().MemberID
	return slices.ContainsFunc(m.state.Alarms(), func(a *etcdserverpb.AlarmMember) bool { return a.Alarm == kind && a.MemberID == self })
}

func (m *member) setAlarm(ctx context.Context, action etcdserverpb.AlarmRequest_AlarmAction, kind etcdserverpb.AlarmType, id uint64) error {
	result, err := m.group.Propose(ctx, &etcdserverpb.InternalRaftRequest{Alarm: &etcdserverpb.AlarmRequest{Action: action, MemberID: id, Alarm: kind}})
	if err != nil {
		return fmt.Errorf("set alarm: %w", err)
	}
	return result.Err
}

// Health returns nil while this member, or the external database, serves reads and writes.
func (s *Store) Health(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	s.mu.Lock()
	m, database := s.member, s.database
	s.mu.Unlock()
	if database != nil {
		return database(ctx)
	}
	if m == nil {
		return group.ErrStopped
	}
	if err := m.group.ReadIndex(ctx); err != nil {
		return err
	}
	// One full disk of three, or another member's wrong data, stops nobody here.
	if m.state.Full() {
		return errors.New("too few members have space left: creating and changing objects is refused")
	}
	if m.hasAlarm(etcdserverpb.AlarmType_CORRUPT) {
		return ErrUnequal
	}
	return nil
}
