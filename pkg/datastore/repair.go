package datastore

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"hash"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"time"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	"golang.org/x/sys/unix"
	"google.golang.org/grpc"

	"github.com/atollhq/atoll/internal/atomicfile"
	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/internal/retry"
	"github.com/atollhq/atoll/pkg/datastore/group"
	"github.com/atollhq/atoll/pkg/datastore/state"
)

// mendAgain is when a member whose data is sound but for some values tries again to fetch it anew, after an attempt in vain.
const mendAgain = time.Hour

// rottenFile is there while something in this member's file cannot be read that another member may have. It says what.
func rottenFile(dir string) string { return filepath.Join(dir, "rotten") }

// mend fetches the data of a member anew of which some values are damaged, at most. Where nobody can help, it goes on with what it has.
func (s *Store) mend(ctx context.Context, damage error) error {
	within := s.cfg.MendWithin
	if !state.Exists(s.cfg.Dir) {
		within = 0
	}
	err := s.repair(ctx, damage, within)
	switch {
	case err == nil:
		return os.Remove(rottenFile(s.cfg.Dir))
	case ctx.Err() != nil || !state.Exists(s.cfg.Dir):
		return err
	}
	s.log.Error("a part of this member's data is damaged, and no other member can give it now: it goes on with the rest", "err", err)
	return nil
}

// salvage opens this member with what can be read of its data, unless others give all of it.
func (s *Store) salvage(ctx context.Context, damage error) (*member, error) {
	rotten := rottenFile(s.cfg.Dir)
	if _, err := os.Stat(rotten); err != nil { // else they were asked a moment ago, in vain
		if err := s.mend(ctx, s.distrust(damage)); err != nil {
			return nil, err
		}
	}
	// They may only be slower to start. So this member ends again as soon as it is one of a majority, and not after mendAgain.
	longAgo := time.Now().Add(-24 * mendAgain)
	if err := os.Chtimes(rotten, longAgo, longAgo); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	m, err := s.open(ctx, true)
	if errors.Is(err, unix.ENOSPC) && os.Remove(reserveFile(s.cfg.Dir)) == nil {
		m, err = s.open(ctx, true)
	}
	if err == nil && m.state.Status().Damage == nil {
		_ = os.Remove(rotten) // all values are there; if it stays they are fetched for nothing
	}
	return m, err
}

// distrust has the next start of a member in whose file something was found damaged fetch its data anew. It returns the damage with what a person can do.
func (s *Store) distrust(damage error) error {
	if c, err := readCard(s.cfg.Dir); err != nil || len(c.others()) == 0 {
		return remedy.Instead(damage, "restore a snapshot (%s); a failing disk is the usual cause", s.cfg.RestoreCommand)
	}
	rotten, now := rottenFile(s.cfg.Dir), time.Now()
	if err := atomicfile.Write(rotten, []byte(damage.Error()), 0o600); err != nil && os.Chtimes(rotten, now, now) != nil { // the latter needs no room
		return errors.Join(damage, err)
	}
	return remedy.Instead(damage, "start it again: it then fetches its data from the other members; a failing disk is the usual cause")
}

// repair gives a member whose state is damaged or missing the state of another one. The log stays: what this member has promised is in
// it, and it is applied on top. What is there stays until there is something to take its place. within bounds how long the others are asked; 0: as
// long as it takes. Errors: ErrDamaged when there is nobody to ask.
func (s *Store) repair(ctx context.Context, cause error, within time.Duration) error {
	c, err := readCard(s.cfg.Dir)
	if err != nil || len(c.others()) == 0 || s.cfg.Peers == nil {
		return remedy.Instead(cause, "restore a snapshot (%s), or move %s away to begin with nothing", s.cfg.RestoreCommand, s.cfg.Dir)
	}
	oldest, err := group.Oldest(s.cfg.Dir, s.log)
	if err != nil {
		if s.groupGoesOn(ctx) {
			return withoutLog(fmt.Errorf("%v; %w", cause, err), s.cfg.Dir) //nolint:errorlint // whose data is damaged has something to rescue: not here
		}
		// Its log has its votes and what it confirmed to the others. Without them it must not go on under its id.
		if errors.Is(err, fs.ErrNotExist) {
			err = ErrUsedID
		}
		return remedy.Instead(fmt.Errorf("%w: %w", cause, err), "on another member: atoll datastore member remove %x, then member add; empty %s, and start with --initial-cluster-state existing", c.MemberID, s.cfg.Dir)
	}
	s.log.Error("this member's data is damaged, fetching it anew from another member", "err", cause)
	s.setRepairing(cause)
	defer s.setRepairing(nil)
	began := time.Now()
	backoff := retry.Backoff{First: askPeerWithin, Max: time.Minute}
	for {
		why := cause
		for _, m := range c.others() {
			err := s.reinstall(ctx, c, m, max(oldest, 1))
			if err == nil {
				s.repaired = true
				s.log.Info("data was fetched anew", "from", fmt.Sprintf("%x", m.ID))
				return nil
			}
			if ctx.Err() != nil {
				return ctx.Err()
			}
			if errors.Is(err, unix.ENOSPC) {
				why = fmt.Errorf("%w; it is not fetched anew: %w", cause, err)
			}
			s.log.Warn("data not fetched, trying again", "from", fmt.Sprintf("%x", m.ID), "err", err)
		}
		s.setRepairing(why)
		wait := backoff.Next()
		if within > 0 && time.Since(began)+wait > within {
			return fmt.Errorf("no other member has given its data within %s: %w", within, cause)
		}
		if !retry.Sleep(ctx, wait) {
			return ctx.Err()
		}
	}
}

// groupGoesOn tells whether a majority of this member's group is at work without it, which does not run. Then they have everything that was ever
// confirmed. Each of them has to say so itself: one of an earlier version may answer for the leader while there is none.
func (s *Store) groupGoesOn(ctx context.Context) bool {
	c, err := readCard(s.cfg.Dir)
	if err != nil {
		return false
	}
	answers := slices.DeleteFunc(s.askAll(ctx, c.others()), func(list *etcdserverpb.MemberListResponse) bool { return list.Header.ClusterId != c.ClusterID })
	if len(answers) == 0 {
		return false
	}
	voters, there := 0, 0
	for _, m := range answers[0].Members {
		if m.IsLearner {
			continue
		}
		voters++
		if slices.ContainsFunc(answers, func(list *etcdserverpb.MemberListResponse) bool { return list.Header.MemberId == m.ID }) {
			there++
		}
	}
	return 2*there > voters
}

// withoutLog is the end of a member that cannot know any more what it has promised, and whose group goes on. It has nothing that is not there.
func withoutLog(damage error, dir string) error {
	return remedy.Instead(fmt.Errorf("%w: %w", ErrUsedID, damage),
		"on another member: atoll datastore member remove, then member add; empty %s, and start this one with --initial-cluster-state existing", dir)
}

// installedFile is there from before a snapshot becomes the state until the log has taken note of it.
func installedFile(dir string) string { return filepath.Join(dir, "installed") }

// asidePrefix begins the name of the folder that has what a repair has replaced.
const asidePrefix = "damaged-"

// moveAside moves the state's files, not the log, into a folder of their own, for those who want to know what happened. Only the latest is kept.
func moveAside(dir string) error {
	files, err := filepath.Glob(filepath.Join(dir, "state.db*"))
	if err != nil || len(files) == 0 {
		return err
	}
	if _, err := removeMatching(dir, asidePrefix+"*"); err != nil {
		return err
	}
	aside := filepath.Join(dir, asidePrefix+time.Now().UTC().Format("20060102T150405Z"))
	if err := os.MkdirAll(aside, 0o700); err != nil {
		return err
	}
	for _, file := range files {
		if err := os.Rename(file, filepath.Join(aside, filepath.Base(file))); err != nil {
			return err
		}
	}
	return errors.Join(atomicfile.SyncDir(aside), atomicfile.SyncDir(dir))
}

// fetchedName is the snapshot of another member while it arrives. What a power cut leaves of it is worth nothing.
const fetchedName = "fetched.snapshot"

// reinstall fetches a snapshot of one member and makes it this member's state. It refuses one that is older than what this member's log goes on from:
// that of a member that has just joined, or was away for long. It asks for none for which there is no room: each is a copy of the whole state, which the
// other member writes to its own disk first.
func (s *Store) reinstall(ctx context.Context, c card, m *etcdserverpb.Member, oldest uint64) error {
	path := filepath.Join(s.cfg.Dir, fetchedName)
	defer os.Remove(path)
	err := s.withPeer(m, func(conn *grpc.ClientConn) error {
		asked, cancel := context.WithTimeout(ctx, askPeerWithin)
		defer cancel()
		list, err := etcdserverpb.NewClusterClient(conn).MemberList(asked, &etcdserverpb.MemberListRequest{})
		if err == nil && list.Header.ClusterId != c.ClusterID {
			err = fmt.Errorf("it belongs to group %x, this member to %x", list.Header.ClusterId, c.ClusterID)
		}
		if err != nil {
			return err
		}
		status, err := etcdserverpb.NewMaintenanceClient(conn).Status(asked, &etcdserverpb.StatusRequest{})
		if err == nil {
			whole := func() bool { return status.RaftAppliedIndex >= oldest && hasAllValues(ctx, conn) }
			err = makeRoom(s.cfg.Dir, status.DbSizeInUse+state.LeaveFree, whole, s.log)
		}
		if err != nil {
			return err
		}
		return fetch(ctx, conn, path)
	})
	if err != nil {
		return err
	}
	s.point("datastore:repair:fetched")
	meta, err := state.VerifySnapshot(ctx, path)
	if err != nil {
		return fmt.Errorf("check snapshot: %w", err)
	}
	if meta.GetIndex() < oldest {
		return fmt.Errorf("its data ends at entry %d, and this member's log goes on from %d", meta.GetIndex(), oldest)
	}
	if err := moveAside(s.cfg.Dir); err != nil {
		return fmt.Errorf("move damaged data aside: %w", err)
	}
	s.point("datastore:repair:moved-aside")
	if err := atomicfile.Write(installedFile(s.cfg.Dir), nil, 0o600); err != nil {
		return err
	}
	err = state.Place(s.cfg.Dir, path, c.MemberID)
	s.point("datastore:repair:placed")
	return err
}

// hasAllValues has a member read all of its data, and tells whether every value is there.
func hasAllValues(ctx context.Context, conn *grpc.ClientConn) bool {
	ctx, cancel := context.WithTimeout(ctx, hashWithin)
	defer cancel()
	_, err := etcdserverpb.NewMaintenanceClient(conn).HashKV(ctx, &etcdserverpb.HashKVRequest{}) // it checks each against its sum
	return err == nil
}

func (s *Store) point(label string) {
	if s.cfg.FailPoint != nil {
		s.cfg.FailPoint(label)
	}
}

// silentFor is how long a member that was asked for a snapshot may say nothing: it reads its whole state first, then reads it again, writes a copy and syncs that.
// Whoever was found to differ within hashWithin must be able to come back. Of one that is dead the connection tells much earlier, and one whose disk is stuck
// declines at once.
const silentFor = 4 * hashWithin

// fetch stores a member's snapshot in a file, checked and synced.
func fetch(ctx context.Context, conn *grpc.ClientConn, path string) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	silent := time.AfterFunc(silentFor, cancel)
	defer silent.Stop()
	stream, err := etcdserverpb.NewMaintenanceClient(conn).Snapshot(ctx, &etcdserverpb.SnapshotRequest{})
	if err != nil {
		return err
	}
	file, err := os.OpenFile(path, os.O_CREATE|os.O_TRUNC|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	defer file.Close()
	sum := &trailing{to: io.MultiWriter(file), sum: sha256.New()}
	for {
		part, err := stream.Recv()
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			return fmt.Errorf("receive snapshot: %w", err)
		}
		silent.Reset(silentFor)
		if _, err := sum.Write(part.Blob); err != nil {
			return fmt.Errorf("store snapshot: %w", err)
		}
	}
	if err := sum.check(); err != nil {
		return err
	}
	return file.Sync()
}

// trailing passes on all bytes but the last 32, which are the SHA-256 of the others.
type trailing struct {
	to   io.Writer
	sum  hash.Hash
	held []byte
}

func (t *trailing) Write(b []byte) (int, error) {
	t.held = append(t.held, b...)
	if n := len(t.held) - sha256.Size; n > 0 {
		if _, err := t.to.Write(t.held[:n]); err != nil {
			return 0, err
		}
		t.sum.Write(t.held[:n])
		t.held = append(t.held[:0], t.held[n:]...)
	}
	return len(b), nil
}

func (t *trailing) check() error {
	if !bytes.Equal(t.held, t.sum.Sum(nil)) {
		return errors.New("the snapshot is cut off or was damaged on its way: its SHA-256 differs")
	}
	return nil
}
