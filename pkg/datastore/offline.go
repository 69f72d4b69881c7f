package datastore

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"strings"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"github.com/atollhq/atoll/internal/atomicfile"
	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/pkg/datastore/group"
	"github.com/atollhq/atoll/pkg/datastore/state"
)

// RevisionBump is added to the revision when a group begins anew from what is left of another: more than any client can have seen, and
// small enough to happen thousands of times.
const RevisionBump = 1_000_000_000

// Recover makes the member in dir, which must not run, a group of one. Everything that it has is kept, also entries of which it does
// not know whether the group had committed them. The group gets a new id. It returns a sentence for the person who asked.
func Recover(ctx context.Context, dir string) (string, error) {
	if !state.Exists(dir) {
		return "", remedy.Wrap(fmt.Errorf("there is no datastore in %s", dir), "name the data directory of the survivor")
	}
	if err := group.Recover(ctx, dir, RevisionBump, slog.New(slog.DiscardHandler)); err != nil {
		return "", fmt.Errorf("recover %s: %w", dir, err)
	}
	st, err := state.Open(ctx, state.Config{Dir: dir}, slog.New(slog.DiscardHandler))
	if err != nil {
		return "", fmt.Errorf("open what was recovered: %w", err)
	}
	defer st.Close(ctx)
	for _, file := range []string{unequalFile(dir), rottenFile(dir)} { // nobody is left who could have better data
		if err := os.Remove(file); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return "", fmt.Errorf("recover %s: %w", dir, err)
		}
	}
	id := st.Identity()
	if err := writeCard(dir, id, st.Members()); err != nil {
		return "", fmt.Errorf("recover %s: %w", dir, err)
	}
	lost, err := st.Lost(ctx)
	if err != nil {
		return "", fmt.Errorf("look for damage in what was recovered: %w", err)
	}
	revision, _ := st.Revision()
	return fmt.Sprintf("This member is a group of one now (group %x, member %x, revision %d). %s", id.ClusterID, id.MemberID, revision, afterRecovery(dir, lost)), nil
}

// afterRecovery says what is to be done next. That depends on what the disk has lost, which may still be elsewhere.
func afterRecovery(dir string, lost []string) string {
	if len(lost) == 0 {
		return "Start it, then add new members with empty directories."
	}
	kept := ""
	if damaged := damagedFile(dir); exists(damaged) {
		kept = fmt.Sprintf(" The damaged file is kept as %s.", damaged)
	}
	return fmt.Sprintf("Its disk has lost the values of %d keys, which are listed below: whoever reads them gets an error, and no new member can be filled, until all of them are made again or deleted. "+
		"The disks of the other members may still have them: neither start those members nor empty their disks before that.%s Start this one, see to these keys, then add new members with empty directories.\n%s",
		len(lost), kept, strings.Join(lost, "\n"))
}

// AbandonRecovery takes back a recovery that was interrupted, so that the member in dir, which must not run, goes on in the group that it had. Others of that
// group must be there: it may need their data. It returns false when the recovery has come too far for that, and has to be run again.
func AbandonRecovery(ctx context.Context, dir string, groupID uint64) (bool, error) {
	c, err := group.NewWAL(filepath.Join(dir, "log"), slog.New(slog.DiscardHandler)).Read()
	var of etcdserverpb.Metadata
	switch {
	case errors.Is(err, fs.ErrNotExist), err == nil && (proto.Unmarshal(c.Metadata, &of) != nil || of.GetClusterID() != groupID):
		return false, nil // what this member had promised to the others is gone
	case err != nil && !errors.Is(err, group.ErrDamaged): // that may be why it was interrupted
		return false, err
	}
	if err != nil || !follows(ctx, dir, groupID, c.HardState.GetCommit()) {
		if err := atomicfile.Write(unequalFile(dir), nil, 0o600); err != nil {
			return false, err
		}
	}
	if err := os.Remove(filepath.Join(dir, group.RecoveryName)); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return false, err
	}
	return true, atomicfile.SyncDir(dir)
}

// follows tells whether the state in dir is still that of a group, and has nothing but what that has committed. A recovery applies all that is logged.
func follows(ctx context.Context, dir string, groupID, committed uint64) bool {
	st, err := state.Open(ctx, state.Config{Dir: dir}, slog.New(slog.DiscardHandler))
	if err != nil {
		return false
	}
	applied, _ := st.Applied()
	// A sole member commits all that it has logged, and has no peer to fetch from. The card must agree, because the
	// recovery may have applied an uncommitted removal of the other member.
	c, err := readCard(dir)
	sole := err == nil && len(c.Members) == 1 && len(st.Members()) == 1
	return st.Close(ctx) == nil && st.Identity().ClusterID == groupID && (applied <= committed || sole)
}

// MembersIn lists the group's members as the one in dir knows them, which must not run, and tells which it is.
func MembersIn(ctx context.Context, dir string) (self uint64, members []*etcdserverpb.Member, err error) {
	st, err := state.Open(ctx, state.Config{Dir: dir}, slog.New(slog.DiscardHandler))
	if err != nil {
		return 0, nil, err
	}
	return st.Identity().MemberID, st.Members(), st.Close(ctx)
}

// LastEntry tells up to which entry the member in dir, which must not run, has the group's log: all that it may have that clients were told of. One that has
// lost all its data has nothing. Damage of the log does not matter where a start would do without what is damaged.
func LastEntry(ctx context.Context, dir string) (index, term uint64, err error) {
	c, err := group.NewWAL(filepath.Join(dir, "log"), slog.New(slog.DiscardHandler)).Read()
	if errors.Is(err, fs.ErrNotExist) && !state.Exists(dir) {
		return 0, 0, nil
	}
	if errors.Is(err, group.ErrDamaged) {
		c, err = salvage(ctx, dir, err)
	}
	if err != nil {
		return 0, 0, err
	}
	return c.Last()
}

// AppliedIn tells up to which entry of the group's log the member in dir, which must not run, has applied it: what a recovery keeps when the log is gone.
func AppliedIn(ctx context.Context, dir string) (index, term uint64, err error) {
	st, err := state.Open(ctx, state.Config{Dir: dir}, slog.New(slog.DiscardHandler))
	if err != nil {
		return 0, 0, err
	}
	index, term = st.Applied()
	return index, term, st.Close(ctx)
}

func salvage(ctx context.Context, dir string, damage error) (*group.Contents, error) {
	st, err := state.Open(ctx, state.Config{Dir: dir}, slog.New(slog.DiscardHandler))
	if err != nil {
		return nil, errors.Join(damage, err)
	}
	c, err := group.Salvage(dir, st, damage)
	return c, errors.Join(err, st.Close(ctx))
}

// SnapshotOrigin tells which group a saved snapshot was taken of, and up to which entry of that group's log it goes.
func SnapshotOrigin(ctx context.Context, path string) (groupID, index, term uint64, err error) {
	if groupID, index, term, err = state.Origin(ctx, path); err != nil {
		return 0, 0, 0, fmt.Errorf("read whose snapshot %s is: %w", path, err)
	}
	return groupID, index, term, nil
}

// CheckSnapshot tells whether a file is a whole snapshot, as saved by this command or by etcdctl, from which a datastore can be restored. It writes nothing.
func CheckSnapshot(ctx context.Context, path string) error {
	if err := copySaved(io.Discard, path); err != nil {
		return err
	}
	_, err := state.VerifySaved(ctx, path, sha256.Size)
	return err
}

// stripSum copies a saved snapshot without its SHA-256 to a new file in dir, and compares the sum.
func stripSum(path, dir string) (copied string, err error) {
	to, err := os.CreateTemp(dir, ".snapshot-*")
	if err != nil {
		return "", err
	}
	defer to.Close()
	if err = copySaved(to, path); err == nil {
		err = to.Sync()
	}
	if err != nil {
		_ = os.Remove(to.Name())
		return "", err
	}
	return to.Name(), nil
}

// copySaved copies a saved snapshot without its SHA-256, and compares the sum.
func copySaved(to io.Writer, path string) error {
	from, err := os.Open(path)
	if err != nil {
		return remedy.Wrap(err, "name a file made by `snapshot save`")
	}
	defer from.Close()
	t := &trailing{to: to, sum: sha256.New()}
	if _, err = io.Copy(t, from); err == nil {
		err = t.check()
	}
	if err != nil {
		return remedy.Wrap(fmt.Errorf("read snapshot %s: %w", path, err), "use another copy of it")
	}
	return nil
}

// restoringDir is there while a restore into dir is not finished. What is below it was begun, and is worth nothing.
func restoringDir(dir string) string { return filepath.Join(dir, "restoring") }

// unfinished tells that a restore into dir was interrupted. Nobody has used what is there.
func unfinished(dir string) bool {
	_, err := os.Stat(restoringDir(dir))
	return err == nil
}

// Restore makes a new group of one from a saved snapshot in a folder without a datastore, and returns its revision. An interrupted one is run again.
func Restore(ctx context.Context, dir, path, name, peerURL string) (revision int64, err error) {
	return restoreSteps(ctx, dir, path, name, peerURL, func(string) {})
}

// restoreSteps is Restore with a place to fail after each step. Everything is built in a folder of its own; one rename makes it the state.
func restoreSteps(ctx context.Context, dir, path, name, peerURL string, failPoint func(label string)) (revision int64, err error) {
	if _, err := os.Stat(cardFile(dir)); (err == nil || state.Exists(dir)) && !unfinished(dir) {
		return 0, remedy.Wrap(fmt.Errorf("%s holds a datastore already", dir), "choose an empty directory; nothing was changed")
	}
	work := restoringDir(dir)
	if err := os.RemoveAll(work); err != nil {
		return 0, fmt.Errorf("remove what an interrupted restore has left: %w", err)
	}
	if err := os.MkdirAll(work, 0o700); err != nil {
		return 0, fmt.Errorf("make datastore directory: %w", err)
	}
	defer os.RemoveAll(work)
	defer func() {
		if err != nil {
			err = fmt.Errorf("restore %s: %w", path, err)
		}
	}()
	failPoint("begun")
	b := alone(name, peerURL)
	revision, members, err := build(ctx, work, path, b)
	if err != nil {
		return 0, err
	}
	failPoint("built")
	id := state.Identity{ClusterID: b.ClusterID, MemberID: b.Members[0].ID}
	if err := errors.Join(atomicfile.Write(installedFile(dir), nil, 0o600), writeCard(dir, id, members)); err != nil {
		return 0, err
	}
	failPoint("noted")
	if err := state.Place(dir, filepath.Join(work, "state.db"), id.MemberID); err != nil {
		return 0, err
	}
	failPoint("placed")
	return revision, nil
}

// build makes the state of a new group of one in dir from a saved snapshot.
func build(ctx context.Context, dir, path string, b Bootstrap) (revision int64, members []*etcdserverpb.Member, err error) {
	part, err := stripSum(path, dir)
	if err != nil {
		return 0, nil, err
	}
	if _, err := state.VerifySnapshot(ctx, part); err != nil {
		return 0, nil, err
	}
	self := b.Members[0]
	if err := state.Place(dir, part, self.ID); err != nil {
		return 0, nil, err
	}
	if err := state.Recover(ctx, dir, b.ClusterID, self.ID, RevisionBump); err != nil {
		return 0, nil, err
	}
	st, err := state.Open(ctx, state.Config{Dir: dir}, slog.New(slog.DiscardHandler))
	if err != nil {
		return 0, nil, fmt.Errorf("open what was restored: %w", err)
	}
	defer func() { err = errors.Join(err, st.Close(ctx)) }()
	index, term := st.Applied()
	change := state.Change{Set: []*etcdserverpb.Member{self}}
	for _, m := range st.Members() {
		if m.ID != self.ID {
			change.Remove = append(change.Remove, m.ID)
		}
	}
	if err := st.ApplyMembers(index+1, term+1, change, raftpb.ConfState{Voters: []uint64{self.ID}}); err != nil {
		return 0, nil, err
	}
	revision, _ = st.Revision()
	return revision, st.Members(), nil
}
