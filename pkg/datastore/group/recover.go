package group

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"math/rand/v2"
	"os"
	"path/filepath"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/server/v3/storage/wal/walpb"
	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"github.com/atollhq/atoll/internal/atomicfile"
	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/pkg/datastore/state"
)

// RecoveryName is the plan of a recovery under way, in Config.Dir.
const RecoveryName = "recovery.json"

// replacedName is where the log of before a recovery is kept, for those who want to know.
const replacedName = "log-replaced"

// plan is what a recovery does, written down before its first step. Each step can be done again, so an interrupted recovery is run again.
type plan struct {
	Version   int    `json:"version"`
	ClusterID uint64 `json:"clusterID,string"` // of the new group
	MemberID  uint64 `json:"memberID,string"`
}

// Recover makes the member in dir, which must not run, a group of one, for the day on which the others are lost for ever. It applies
// every entry of the log: an acknowledged write is on a majority, so this member may hold it without knowing that it was committed. The
// group gets a new id, by which old members are refused, the member a new one, and the revision goes up by bump: clients that have seen
// more than this member read everything anew. An interrupted recovery goes on when it is run again.
func Recover(ctx context.Context, dir string, bump int64, log *slog.Logger) error {
	return recoverSteps(ctx, dir, bump, log, func(string) {})
}

// recoverSteps is Recover with a place to fail after each step.
func recoverSteps(ctx context.Context, dir string, bump int64, log *slog.Logger, failPoint func(label string)) error {
	p, old, err := replayAll(ctx, dir, log, failPoint)
	if err != nil {
		return err
	}
	failPoint("replayed")
	if old.ClusterID != p.ClusterID {
		if err := state.Recover(ctx, dir, p.ClusterID, p.MemberID, bump); err != nil {
			return err
		}
	}
	failPoint("state recovered")
	if err := replaceLog(ctx, dir, p, log, failPoint); err != nil {
		return err
	}
	failPoint("log replaced")
	if err := os.Remove(filepath.Join(dir, RecoveryName)); err != nil {
		return err
	}
	return atomicfile.SyncDir(dir)
}

// readPlan returns the plan of a recovery under way, or writes a new one.
func readPlan(path string) (plan, error) {
	var p plan
	data, err := os.ReadFile(path)
	switch {
	case err == nil:
		if err := json.Unmarshal(data, &p); err != nil || p.Version != 1 || p.ClusterID == 0 || p.MemberID == 0 {
			return p, fmt.Errorf("read the plan of a recovery, %s: %w", path, errors.Join(err, errors.New("it is not one of this version")))
		}
		return p, nil
	case !errors.Is(err, fs.ErrNotExist):
		return p, err
	}
	p = plan{Version: 1, ClusterID: max(1, rand.Uint64()), MemberID: max(1, rand.Uint64())}
	if data, err = json.Marshal(p); err != nil {
		return p, err
	}
	return p, atomicfile.Write(path, data, 0o600)
}

// replayAll plans the recovery, applies everything that the log holds, and returns whose state it is. The plan is written by who has the state
// open: a member that runs would not start again with it.
func replayAll(ctx context.Context, dir string, log *slog.Logger, failPoint func(label string)) (p plan, id state.Identity, err error) {
	st, err := state.Open(ctx, state.Config{Dir: dir, Salvage: true}, log)
	if err != nil {
		return p, id, err
	}
	defer func() { err = errors.Join(err, st.Close(ctx)) }()
	id = st.Identity()
	if p, err = readPlan(filepath.Join(dir, RecoveryName)); err != nil {
		return p, id, err
	}
	failPoint("planned")
	if id.ClusterID != p.ClusterID { // else it was done before
		err = replay(ctx, dir, st, log)
	}
	return p, id, err
}

// replay applies to a state everything that the log beside it holds.
func replay(ctx context.Context, dir string, st *state.State, log *slog.Logger) error {
	c, err := NewWAL(filepath.Join(dir, "log"), log).Read()
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if errors.Is(err, ErrDamaged) {
		c, err = Salvage(dir, st, err)
	}
	if err != nil {
		return remedy.Wrap(err, "restore a snapshot; to make do with what was applied, move %s away and run the recovery again", filepath.Join(dir, "log"))
	}
	// The log may say that a snapshot takes the place of the state, and power have failed before that was done.
	g := &Group{cfg: Config{Dir: dir}, sm: st, log: log}
	applied, _ := st.Applied()
	if applied, _, err = g.finishInstall(ctx, c, applied, 0); err != nil {
		return err
	}
	for _, e := range c.After(applied) {
		if index, _ := st.Applied(); e.GetIndex() != index+1 {
			return fmt.Errorf("%w: the state has entries up to %d, the log goes on at %d", ErrDamaged, index, e.GetIndex())
		}
		if e.GetType() != raftpb.EntryNormal { // who belonged to the group does not matter any more
			err = st.ApplyMembers(e.GetIndex(), e.GetTerm(), state.Change{}, st.ConfState())
		} else {
			var a applying
			if err = a.add(&e); err == nil {
				_, err = st.Apply(a.commands)
			}
		}
		if err != nil {
			return fmt.Errorf("apply entry %d: %w", e.GetIndex(), err)
		}
	}
	return nil
}

// replaceLog puts an empty log of the new group in the place of the old one.
func replaceLog(ctx context.Context, dir string, p plan, log *slog.Logger, failPoint func(label string)) (err error) {
	meta := pb.Metadata{NodeID: new(p.MemberID), ClusterID: new(p.ClusterID)}
	metadata, err := proto.Marshal(&meta)
	if err != nil {
		return err
	}
	path := filepath.Join(dir, "log")
	store := NewWAL(path, log)
	switch c, err := store.Read(); {
	case err == nil && string(c.Metadata) == string(metadata):
		if !raft.IsEmptyHardState(&c.HardState) {
			return nil // done before
		}
		// Power failed before its first mark.
		if err := os.RemoveAll(path); err != nil {
			return err
		}
	case err == nil, errors.Is(err, ErrDamaged): // what can be read of it was applied
		if err := os.RemoveAll(filepath.Join(dir, replacedName)); err != nil {
			return err
		}
		if err := os.Rename(path, filepath.Join(dir, replacedName)); err != nil {
			return err
		}
	case !errors.Is(err, fs.ErrNotExist):
		return err
	}
	failPoint("log moved away")
	st, err := state.Open(ctx, state.Config{Dir: dir}, log)
	if err != nil {
		return err
	}
	index, term := st.Applied()
	cs := st.ConfState()
	if err := st.Close(ctx); err != nil {
		return err
	}
	l, err := store.Create(metadata, raftpb.HardState{Term: new(term), Commit: new(index)}, walpb.Snapshot{Index: new(index), Term: new(term), ConfState: &cs})
	if err != nil {
		return err
	}
	return errors.Join(l.Close(), atomicfile.SyncDir(dir))
}
