// Package robustness runs etcd's own robustness packages (go.etcd.io/etcd/tests/v3/robustness) against members that are not theirs: their
// traffic, their recording of every request and answer, their checks of linearizability (porcupine) and of what is promised of watches.
// The faults are ours, done from outside.
package robustness

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/server/v3/storage/wal"
	"go.etcd.io/etcd/server/v3/storage/wal/walpb"
	"go.etcd.io/raft/v3/raftpb"
	"go.uber.org/zap"
	"google.golang.org/protobuf/proto"

	"github.com/atollhq/atoll/tests/datastore/cluster"
)

// logFolders are where the subjects keep their Raft logs, below a member's data.
var logFolders = map[cluster.Kind]string{cluster.Etcd: "member/wal", cluster.Split: "member/wal", cluster.Unsynced: "member/wal", cluster.Atoll: "log"}

// exportLog copies a member's log to a folder in which etcd's checks find it, as member/wal, from its first entry on. Entries that those
// checks do not know and that change no key are left out: alarms, changes of members. The member must be down; its own log stays as it is.
func exportLog(kind cluster.Kind, dataDir, to string) error {
	entries, err := readLog(filepath.Join(dataDir, logFolders[kind]))
	if err != nil {
		return fmt.Errorf("read log of %s: %w", dataDir, err)
	}
	dir := filepath.Join(to, "member")
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	out, err := wal.Create(zap.NewNop(), filepath.Join(dir, "wal"), nil)
	if err != nil {
		return fmt.Errorf("make a log in %s: %w", dir, err)
	}
	for i := range entries {
		entries[i].Index = new(uint64(i + 1))
	}
	hard := raftpb.HardState{}
	if len(entries) > 0 {
		last := entries[len(entries)-1]
		hard = raftpb.HardState{Term: new(last.GetTerm()), Commit: new(last.GetIndex())}
	}
	return errors.Join(out.Save(&hard, entries), out.Close())
}

// readLog returns the commands of a log. It works on a copy, because a torn end is mended in place.
func readLog(dir string) ([]*raftpb.Entry, error) {
	temp, err := os.MkdirTemp("", "log")
	if err != nil {
		return nil, err
	}
	defer os.RemoveAll(temp)
	if err := os.CopyFS(temp, os.DirFS(dir)); err != nil {
		return nil, err
	}
	lg := zap.NewNop()
	all, err := readAll(lg, temp)
	if errors.Is(err, io.ErrUnexpectedEOF) && wal.Repair(lg, temp) {
		all, err = readAll(lg, temp)
	}
	if err != nil {
		return nil, err
	}
	var commands []*raftpb.Entry
	for _, e := range all {
		if e.GetType() != raftpb.EntryNormal || len(e.Data) == 0 || e.Data[0] == 0 {
			continue
		}
		var request pb.InternalRaftRequest
		if err := proto.Unmarshal(e.Data, &request); err != nil {
			return nil, fmt.Errorf("entry %d: %w", e.GetIndex(), err)
		}
		if request.Put != nil || request.DeleteRange != nil || request.Txn != nil || request.Compaction != nil || request.LeaseGrant != nil || request.LeaseRevoke != nil {
			commands = append(commands, e)
		}
	}
	return commands, nil
}

// readAll reads from the oldest mark that entries follow, which is where the log of a group begins if nothing of it was released.
func readAll(lg *zap.Logger, dir string) ([]*raftpb.Entry, error) {
	marks, err := wal.ValidSnapshotEntries(lg, dir)
	if err != nil {
		return nil, err
	}
	for _, mark := range append([]*walpb.Snapshot{{}}, marks...) {
		entries, err := readFrom(lg, dir, mark)
		if errors.Is(err, wal.ErrSliceOutOfRange) || errors.Is(err, wal.ErrSnapshotNotFound) || errors.Is(err, wal.ErrFileNotFound) {
			continue
		}
		return entries, err
	}
	return nil, fmt.Errorf("no mark in %s has entries after it", dir)
}

func readFrom(lg *zap.Logger, dir string, mark *walpb.Snapshot) ([]*raftpb.Entry, error) {
	w, err := wal.OpenForRead(lg, dir, mark)
	if err != nil {
		return nil, err
	}
	defer w.Close()
	_, _, entries, err := w.ReadAll()
	return entries, err
}
