package state_test

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/membershippb"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/pkg/datastore/state"
)

func TestHooks(t *testing.T) {
	var told []string
	s := newStore(t, state.Config{
		OnApply: func(events []*state.Event, revision int64) {
			told = append(told, fmt.Sprint(len(events), " events, revision ", revision))
		},
		OnLease: func(id int64, ttl time.Duration) { told = append(told, fmt.Sprint("lease ", id, " ", ttl)) },
	})
	commands := []*pb.InternalRaftRequest{
		{LeaseGrant: &pb.LeaseGrantRequest{ID: 5, TTL: 1}},
		{Put: &pb.PutRequest{Key: []byte("a"), Lease: 5}},
		{Put: &pb.PutRequest{Key: []byte("b"), Lease: 5}},
		nil,
		{LeaseRevoke: &pb.LeaseRevokeRequest{ID: 5}},
	}
	var batch []state.Command
	for i, r := range commands {
		batch = append(batch, state.Command{Index: uint64(i + 1), Term: 3, Request: r})
	}
	for _, part := range [][]state.Command{batch[:3], batch[1:4], batch} { // some of them come again, as after a restart
		results, err := s.Apply(part)
		if err != nil || len(results) != len(part) || results[0].Index != part[0].Index {
			t.Fatal(results, err)
		}
	}
	want := []string{"lease 5 2s", "2 events, revision 3", "0 events, revision 3", "lease 5 0s", "2 events, revision 4"}
	if !slices.Equal(told, want) {
		t.Errorf("told %q, want %q", told, want)
	}
	if index, term := s.Applied(); index != 5 || term != 3 {
		t.Errorf("applied %d in term %d", index, term)
	}
}

func TestWaitApplied(t *testing.T) {
	s := newStore(t, state.Config{})
	done := make(chan error, 2)
	for _, index := range []uint64{1, 3} {
		go func() { done <- s.WaitApplied(context.Background(), index) }()
	}
	for range 3 {
		s.must(put("a", "1"))
	}
	for range 2 {
		if err := <-done; err != nil {
			t.Error(err)
		}
	}
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if err := s.WaitApplied(ctx, 4); !errors.Is(err, context.Canceled) {
		t.Error(err)
	}
	go func() { done <- s.WaitApplied(context.Background(), 4) }()
	if err := s.Close(context.Background()); err != nil {
		t.Fatal(err)
	}
	if err := <-done; !errors.Is(err, state.ErrClosed) {
		t.Error(err)
	}
	if _, err := s.Apply(nil); !errors.Is(err, state.ErrClosed) {
		t.Error(err)
	}
	if _, err := s.Range(t.Context(), &pb.RangeRequest{Key: []byte("a")}); !errors.Is(err, state.ErrClosed) {
		t.Error(err)
	}
}

func TestMembers(t *testing.T) {
	s := newStore(t, state.Config{})
	change := func(c state.Change, voters ...uint64) {
		t.Helper()
		s.index++
		if err := s.ApplyMembers(s.index, 1, c, raftpb.ConfState{Voters: voters}); err != nil {
			t.Fatal(err)
		}
	}
	change(state.Change{Set: []*pb.Member{{ID: 8, Name: "b", IsLearner: true}}}, 7)
	change(state.Change{Set: []*pb.Member{{ID: 8, Name: "b"}, {ID: 9, Name: "c"}}}, 7, 8, 9)
	change(state.Change{Remove: []uint64{9}}, 7, 8)
	change(state.Change{Set: []*pb.Member{{ID: 9, Name: "again"}}}, 7, 8)
	s.must(&pb.InternalRaftRequest{ClusterMemberAttrSet: &membershippb.ClusterMemberAttrSetRequest{
		Member_ID: 8, MemberAttributes: &membershippb.Attributes{Name: "bb", ClientUrls: []string{"http://b:2379"}},
	}})
	s.must(&pb.InternalRaftRequest{ClusterMemberAttrSet: &membershippb.ClusterMemberAttrSetRequest{
		Member_ID: 99, MemberAttributes: &membershippb.Attributes{Name: "nobody"},
	}})
	s.must(&pb.InternalRaftRequest{ClusterVersionSet: &membershippb.ClusterVersionSetRequest{Ver: "3.6.0"}})
	if err := s.ApplyMembers(1, 1, state.Change{Remove: []uint64{7}}, raftpb.ConfState{}); err != nil { // was applied
		t.Fatal(err)
	}
	for range 2 {
		members := s.Members()
		if len(members) != 2 || members[0].ID != 7 || members[1].Name != "bb" || members[1].IsLearner || len(members[1].ClientURLs) != 1 {
			t.Errorf("members %v", members)
		}
		if cs := s.ConfState(); !slices.Equal(cs.Voters, []uint64{7, 8}) {
			t.Errorf("configuration %v", cs)
		}
		if !s.Removed(9) || s.Removed(8) || s.ClusterVersion() != "3.6.0" {
			t.Errorf("removed %v %v, version %s", s.Removed(9), s.Removed(8), s.ClusterVersion())
		}
		s = s.reopen()
	}
}

// A member of an older version must not go on without what the others carry out. It stops before it, and a newer version goes on there.
func TestUnknownCommand(t *testing.T) {
	for _, unknown := range []*pb.InternalRaftRequest{{}, {AuthEnable: &pb.AuthEnableRequest{}}, {LeaseCheckpoint: &pb.LeaseCheckpointRequest{}}} {
		s := newStore(t, state.Config{})
		commands := []state.Command{{Index: 1, Term: 1, Request: put("a", "1")}, {Index: 2, Term: 1, Request: unknown}, {Index: 3, Term: 1, Request: put("b", "1")}}
		if _, err := s.Apply(commands); !errors.Is(err, state.ErrUnsupported) || remedy.Of(err) == "" {
			t.Errorf("%v: %v", unknown, err)
		}
		if index, _ := s.Applied(); index != 1 {
			t.Errorf("applied %d", index)
		}
		s = s.reopen()
		commands[1].Request = put("c", "1") // as if this version knew it
		if _, err := s.Apply(commands); err != nil {
			t.Errorf("a version that knows the command does not go on: %v", err)
		}
	}
}

func TestCommandsThatMakeNoSense(t *testing.T) {
	s := newStore(t, state.Config{})
	for _, r := range []*pb.InternalRaftRequest{ // nothing that the front lets pass, but a log may hold anything
		{Txn: &pb.TxnRequest{Compare: []*pb.Compare{{}}, Success: []*pb.RequestOp{{}}, Failure: []*pb.RequestOp{{}, {Request: &pb.RequestOp_RequestTxn{}}}}},
		{Txn: &pb.TxnRequest{Success: []*pb.RequestOp{{Request: &pb.RequestOp_RequestPut{}}, {Request: &pb.RequestOp_RequestTxn{}}}}},
		{Put: &pb.PutRequest{}}, {DeleteRange: &pb.DeleteRangeRequest{}}, {ClusterMemberAttrSet: &membershippb.ClusterMemberAttrSetRequest{}},
		{Txn: &pb.TxnRequest{Success: []*pb.RequestOp{
			{Request: &pb.RequestOp_RequestPut{RequestPut: &pb.PutRequest{Key: []byte("a"), Value: []byte("1")}}},
			{Request: &pb.RequestOp_RequestDeleteRange{RequestDeleteRange: &pb.DeleteRangeRequest{Key: []byte("a")}}},
			{Request: &pb.RequestOp_RequestPut{RequestPut: &pb.PutRequest{Key: []byte("a"), IgnoreValue: true}}},
		}}},
	} {
		_, _ = s.do(r)
	}
	s.must(put("b", "1"))
	before := s.hash()
	if s = s.reopen(); s.hash() != before {
		t.Error("the file differs from memory")
	}
}

func TestReadOnlyTxn(t *testing.T) {
	for _, cfg := range []state.Config{{}, {CacheBytes: 1, RingBytes: 1}} {
		s := newStore(t, cfg)
		s.must(put("a", "1"))
		s.must(put("b", "2"))
		if err := s.Flush(t.Context()); err != nil {
			t.Fatal(err)
		}
		read := func(value string) *pb.TxnResponse {
			resp, err := s.Txn(t.Context(), &pb.TxnRequest{
				Compare: []*pb.Compare{{Key: []byte("a"), Target: pb.Compare_VALUE, TargetUnion: &pb.Compare_Value{Value: []byte(value)}}},
				Success: []*pb.RequestOp{{Request: &pb.RequestOp_RequestRange{RequestRange: &pb.RangeRequest{Key: []byte("b")}}}},
			})
			if err != nil {
				t.Fatal(err)
			}
			return resp
		}
		if resp := read("1"); !resp.Succeeded || string(resp.Responses[0].GetResponseRange().Kvs[0].Value) != "2" || resp.Header.Revision != 3 {
			t.Error(resp)
		}
		if resp := read("2"); resp.Succeeded || len(resp.Responses) != 0 {
			t.Error(resp)
		}
		if _, err := s.Txn(t.Context(), &pb.TxnRequest{Success: []*pb.RequestOp{{Request: &pb.RequestOp_RequestPut{RequestPut: &pb.PutRequest{Key: []byte("c")}}}}}); err == nil {
			t.Error("a write was let pass")
		}
		if _, err := s.Txn(t.Context(), &pb.TxnRequest{Success: []*pb.RequestOp{{Request: &pb.RequestOp_RequestRange{RequestRange: &pb.RangeRequest{Key: []byte("b"), Revision: 9}}}}}); !errors.Is(err, state.ErrFutureRev) {
			t.Error(err)
		}
	}
}

func TestOpenErrors(t *testing.T) {
	dir := t.TempDir()
	if _, err := state.Open(t.Context(), state.Config{Dir: dir}, quiet()); !errors.Is(err, fs.ErrNotExist) || state.Exists(dir) {
		t.Error(err)
	}
	s := newStore(t, state.Config{Dir: dir})
	if !state.Exists(dir) {
		t.Error("it does not exist")
	}
	if _, err := state.Open(t.Context(), state.Config{Dir: dir}, quiet()); !errors.Is(err, state.ErrInUse) || remedy.Of(err) == "" {
		t.Error(err)
	}
	if err := state.Init(t.Context(), dir, state.Identity{}, nil, raftpb.ConfState{}); !errors.Is(err, state.ErrInUse) {
		t.Error(err)
	}
	if err := s.Close(context.Background()); err != nil {
		t.Fatal(err)
	}
	if err := state.Init(t.Context(), dir, state.Identity{}, nil, raftpb.ConfState{}); !errors.Is(err, fs.ErrExist) {
		t.Error(err)
	}
	path := filepath.Join(dir, "state.db")
	if err := statement("PRAGMA user_version = 2")(path); err != nil {
		t.Fatal(err)
	}
	if _, err := state.Open(t.Context(), state.Config{Dir: dir}, quiet()); !errors.Is(err, state.ErrNewer) || remedy.Of(err) == "" {
		t.Error(err)
	}
	if err := os.WriteFile(path, []byte("something else"), 0o600); err != nil {
		t.Fatal(err)
	}
	if _, err := state.Open(t.Context(), state.Config{Dir: dir}, quiet()); !errors.Is(err, state.ErrDamaged) || remedy.Of(err) == "" {
		t.Error(err)
	}
	if entries, _ := filepath.Glob(filepath.Join(dir, "*.new*")); len(entries) > 0 {
		t.Error(entries)
	}
}

// TestAlarmsLeaveWithTheirMember: nobody else would take them back.
func TestAlarmsLeaveWithTheirMember(t *testing.T) {
	s := newStore(t, state.Config{})
	raise := &pb.InternalRaftRequest{Alarm: &pb.AlarmRequest{Action: pb.AlarmRequest_ACTIVATE, MemberID: 3, Alarm: pb.AlarmType_CORRUPT}}
	s.must(raise)
	s.must(&pb.InternalRaftRequest{Alarm: &pb.AlarmRequest{Action: pb.AlarmRequest_ACTIVATE, MemberID: 4, Alarm: pb.AlarmType_CORRUPT}})
	s.index++
	if err := s.ApplyMembers(s.index, 1, state.Change{Remove: []uint64{3}}, raftpb.ConfState{Voters: []uint64{7}}); err != nil {
		t.Fatal(err)
	}
	s.must(raise) // was on its way
	for _, s := range []*store{s, s.reopen()} {
		if alarms := s.Alarms(); len(alarms) != 1 || alarms[0].MemberID != 4 {
			t.Errorf("alarms %v", alarms)
		}
	}
}

// TestRotWhileOpen finds damage that happens after the start. The rest goes on, and Install heals it.
func TestRotWhileOpen(t *testing.T) {
	s := newStore(t, state.Config{CacheBytes: 1, RingBytes: 1})
	for i := range 50 {
		s.must(put(fmt.Sprint("k", i), "value"))
	}
	if err := s.Flush(t.Context()); err != nil {
		t.Fatal(err)
	}
	snapshot := filepath.Join(t.TempDir(), "snapshot")
	if _, err := s.Snapshot(t.Context(), snapshot); err != nil {
		t.Fatal(err)
	}
	if err := statement("UPDATE log SET value = x'00' WHERE key = CAST('k7' AS BLOB)")(filepath.Join(s.dir, "state.db")); err != nil {
		t.Fatal(err)
	}
	if got := s.get("k8"); got != "value@10/10/1" {
		t.Errorf("k8 is %s", got)
	}
	if _, err := s.Range(t.Context(), &pb.RangeRequest{Key: []byte("k7")}); !errors.Is(err, state.ErrDamaged) || remedy.Of(err) == "" {
		t.Error(err)
	}
	if status := s.Status(); !errors.Is(status.Damage, state.ErrDamaged) || status.Failed != nil {
		t.Errorf("status %+v", status)
	}
	s.must(put("a", "b"))
	// What a command needs must be the same on all members, so this one can not go on.
	_, err := s.Apply([]state.Command{{Index: 52, Term: 1, Request: &pb.InternalRaftRequest{Put: &pb.PutRequest{Key: []byte("k7"), IgnoreValue: true}}}})
	if !errors.Is(err, state.ErrDamaged) || !errors.Is(s.Status().Failed, state.ErrDamaged) {
		t.Error(err)
	}
	if err := s.Install(t.Context(), snapshot); err != nil {
		t.Fatal(err)
	}
	if got := s.get("k7"); got != "value@9/9/1" || s.Status().Failed != nil || s.Status().Damage != nil {
		t.Errorf("k7 is %s", got)
	}
	s.must(put("c", "d"))
}
