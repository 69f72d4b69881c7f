package group_test

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"github.com/atollhq/atoll/pkg/datastore/group"
	"github.com/atollhq/atoll/pkg/datastore/state"
)

// FuzzEntries applies entries as another member may have written them. They are refused or carried out; what ends this member does so with an error.
func FuzzEntries(f *testing.F) {
	for _, r := range []*pb.InternalRaftRequest{
		put("k", "v"),
		{DeleteRange: &pb.DeleteRangeRequest{Key: []byte("a"), RangeEnd: []byte("z")}},
		{Txn: &pb.TxnRequest{
			Compare: []*pb.Compare{{Key: []byte("k"), Target: pb.Compare_MOD, TargetUnion: &pb.Compare_ModRevision{ModRevision: 2}}},
			Success: []*pb.RequestOp{{Request: &pb.RequestOp_RequestPut{RequestPut: &pb.PutRequest{Key: []byte("k")}}}},
			Failure: []*pb.RequestOp{{Request: &pb.RequestOp_RequestRange{RequestRange: &pb.RangeRequest{Key: []byte("k")}}}},
		}},
		{Compaction: &pb.CompactionRequest{Revision: 1}},
		{LeaseGrant: &pb.LeaseGrantRequest{ID: 7, TTL: 60}},
		{LeaseRevoke: &pb.LeaseRevokeRequest{ID: 7}},
		{Alarm: &pb.AlarmRequest{Action: pb.AlarmRequest_ACTIVATE, Alarm: pb.AlarmType_NOSPACE, MemberID: 1}},
	} {
		data, err := proto.Marshal(r)
		if err != nil {
			f.Fatal(err)
		}
		f.Add(data, uint8(raftpb.EntryNormal))
	}
	change := raftpb.ConfChangeV2{Changes: []*raftpb.ConfChangeSingle{{Type: new(raftpb.ConfChangeAddLearnerNode), NodeId: new(uint64(2))}}}
	data, err := proto.Marshal(&change)
	if err != nil {
		f.Fatal(err)
	}
	f.Add(data, uint8(raftpb.EntryConfChangeV2))
	f.Add([]byte(nil), uint8(raftpb.EntryConfChange))
	base := f.TempDir()
	var st *state.State // of many entries: opening one takes a thousand times as long as applying to it
	f.Cleanup(func() {
		if st != nil {
			_ = st.Close(context.Background())
		}
	})
	f.Fuzz(func(t *testing.T, data []byte, kind uint8) {
		if kind != uint8(raftpb.EntryNormal) {
			_ = group.ReadChange(&raftpb.Entry{Index: new(uint64(3)), Term: new(uint64(1)), Type: new(raftpb.EntryType(kind % 3)), Data: data})
			return
		}
		if st == nil {
			st = newState(t, base)
		}
		first, err := proto.Marshal(put("k", "v"))
		if err != nil {
			t.Fatal(err)
		}
		next, _ := st.Applied()
		if err := group.ApplyEntries(st, []raftpb.Entry{{Index: new(next + 1), Term: new(uint64(1)), Data: first}, {Index: new(next + 2), Term: new(uint64(1)), Data: data}}); err != nil {
			if index, _ := st.Applied(); index != next { // else it was not even read
				_ = st.Close(t.Context())
				st = nil
			}
			return
		}
		if index, _ := st.Applied(); index != next+2 {
			t.Errorf("applied up to %d of %d without an error", index, next+2)
		}
	})
}

// newState opens the state of a group of one in a folder below base.
func newState(t *testing.T, base string) *state.State {
	t.Helper()
	dir, err := os.MkdirTemp(base, "state")
	if err != nil {
		t.Fatal(err)
	}
	id := state.Identity{ClusterID: 1, MemberID: 1}
	if err := state.Init(t.Context(), dir, id, []*pb.Member{{ID: 1}}, raftpb.ConfState{Voters: []uint64{1}}); err != nil {
		t.Fatal(err)
	}
	st, err := state.Open(context.Background(), state.Config{Dir: dir}, slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	return st
}

// FuzzLog reads a log after something has written into its file. What is read is a beginning of what was there, or it is damage.
func FuzzLog(f *testing.F) {
	w := newWrittenLog(f)
	w.save(10, 200)
	w.save(3000)
	w.save(1)
	w.close()
	whole, err := os.ReadFile(w.file())
	if err != nil {
		f.Fatal(err)
	}
	name, end := filepath.Base(w.file()), writtenUpTo(f, w.file())
	quiet := slog.New(slog.DiscardHandler)
	before, err := group.NewWAL(w.dir, quiet).Read()
	if err != nil {
		f.Fatal(err)
	}
	f.Add(uint16(0), []byte{0})
	f.Add(uint16(end-8), []byte{1, 2, 3, 4, 5, 6, 7, 8, 9})
	f.Add(uint16(end-100), make([]byte, 100))
	f.Fuzz(func(t *testing.T, at uint16, patch []byte) {
		dir := t.TempDir()
		data := bytes.Clone(whole[:end+4096])
		copy(data[int(at)%len(data):], patch)
		if err := os.WriteFile(filepath.Join(dir, name), data, 0o600); err != nil {
			t.Fatal(err)
		}
		c, err := group.NewWAL(dir, quiet).Read()
		if err != nil {
			if !errors.Is(err, group.ErrDamaged) {
				t.Errorf("neither read nor damaged: %v", err)
			}
			return
		}
		if len(c.Entries) > len(before.Entries) {
			t.Errorf("%d entries of %d", len(c.Entries), len(before.Entries))
		}
	})
}
