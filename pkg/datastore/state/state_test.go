package state_test

import (
	"context"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/atollhq/atoll/pkg/datastore/state"
)

// store is a state with the next Raft index, for tests that do not care about Raft.
type store struct {
	*state.State
	t     testing.TB
	dir   string
	cfg   state.Config
	index uint64
}

func quiet() *slog.Logger { return slog.New(slog.DiscardHandler) }

func create(t testing.TB, dir string) {
	t.Helper()
	// Two have votes, those that the recorded alarms name: one of them without room leaves no majority, so every alarm counts as in etcd.
	members := []*pb.Member{{ID: 7, Name: "a", PeerURLs: []string{"http://127.0.0.1:2380"}}}
	if err := state.Init(t.Context(), dir, state.Identity{ClusterID: 99, MemberID: 7}, members, raftpb.ConfState{Voters: []uint64{0, 1}}); err != nil {
		t.Fatal(err)
	}
}

func open(t testing.TB, cfg state.Config) *store {
	t.Helper()
	s, err := state.Open(t.Context(), cfg, quiet())
	if err != nil {
		t.Fatal(err)
	}
	index, _ := s.Applied()
	st := &store{State: s, t: t, dir: cfg.Dir, cfg: cfg, index: index}
	t.Cleanup(func() { _ = s.Close(context.Background()) })
	return st
}

func newStore(t testing.TB, cfg state.Config) *store {
	t.Helper()
	if cfg.Dir == "" {
		cfg.Dir = t.TempDir()
	}
	create(t, cfg.Dir)
	return open(t, cfg)
}

// reopen closes the store properly and opens it again.
func (s *store) reopen() *store {
	s.t.Helper()
	if err := s.Close(context.Background()); err != nil {
		s.t.Fatal(err)
	}
	return open(s.t, s.cfg)
}

// do applies one request and returns etcd's answer.
func (s *store) do(r *pb.InternalRaftRequest) (any, error) {
	s.t.Helper()
	s.index++
	results, err := s.Apply([]state.Command{{Index: s.index, Term: 1, Request: r, Local: true}})
	if err != nil {
		s.t.Fatal(err)
	}
	return results[0].Response(s.t.Context())
}

func (s *store) must(r *pb.InternalRaftRequest) any {
	s.t.Helper()
	answer, err := s.do(r)
	if err != nil {
		s.t.Fatal(err)
	}
	return answer
}

func put(key, value string) *pb.InternalRaftRequest {
	return &pb.InternalRaftRequest{Put: &pb.PutRequest{Key: []byte(key), Value: []byte(value)}}
}

func del(key, end string) *pb.InternalRaftRequest {
	return &pb.InternalRaftRequest{DeleteRange: &pb.DeleteRangeRequest{Key: []byte(key), RangeEnd: []byte(end)}}
}

func compact(revision int64) *pb.InternalRaftRequest {
	return &pb.InternalRaftRequest{Compaction: &pb.CompactionRequest{Revision: revision}}
}

func (s *store) get(key string) string {
	s.t.Helper()
	resp, err := s.Range(s.t.Context(), &pb.RangeRequest{Key: []byte(key)})
	if err != nil {
		s.t.Fatal(err)
	}
	if len(resp.Kvs) == 0 {
		return "-"
	}
	kv := resp.Kvs[0]
	return fmt.Sprintf("%s@%d/%d/%d", kv.Value, kv.ModRevision, kv.CreateRevision, kv.Version)
}

func (s *store) hash() uint32 {
	s.t.Helper()
	hash, _, _, err := s.HashKV(s.t.Context(), 0)
	if err != nil {
		s.t.Fatal(err)
	}
	return hash
}

func TestRestart(t *testing.T) {
	s := newStore(t, state.Config{})
	if rev, compacted := s.Revision(); rev != 1 || compacted != -1 {
		t.Fatalf("a new store is at %d, compacted %d", rev, compacted)
	}
	s.must(put("a", "1"))
	s.must(put("a", "2"))
	s.must(put("b", "3"))
	s.must(del("b", ""))
	s.must(compact(3))
	before := s.hash()
	s = s.reopen()
	if got := s.get("a"); got != "2@3/2/2" {
		t.Errorf("a is %s", got)
	}
	if got := s.get("b"); got != "-" {
		t.Errorf("b is %s", got)
	}
	if index, _ := s.Applied(); index != 5 {
		t.Errorf("applied %d", index)
	}
	if rev, compacted := s.Revision(); rev != 5 || compacted != 3 {
		t.Errorf("revision %d, compacted %d", rev, compacted)
	}
	if after := s.hash(); after != before {
		t.Errorf("hash %x, before the restart %x", after, before)
	}
}

func TestSnapshotInstall(t *testing.T) {
	a := newStore(t, state.Config{})
	for i := range 100 {
		a.must(put(fmt.Sprint("key", i%30), fmt.Sprint("value", i)))
	}
	path := filepath.Join(t.TempDir(), "snapshot")
	meta, err := a.Snapshot(t.Context(), path)
	if err != nil || meta.GetIndex() != 100 {
		t.Fatal(meta, err)
	}
	if entries, _ := os.ReadDir(filepath.Dir(path)); len(entries) != 1 {
		t.Errorf("%v beside the snapshot", entries)
	}
	dir := t.TempDir()
	if err := state.Init(t.Context(), dir, state.Identity{ClusterID: 99, MemberID: 8}, nil, raftpb.ConfState{}); err != nil {
		t.Fatal(err)
	}
	reset := false
	b := open(t, state.Config{Dir: dir, OnReset: func() { reset = true }})
	if err := b.Install(t.Context(), path); err != nil {
		t.Fatal(err)
	}
	for range 2 {
		if got, want := b.hash(), a.hash(); got != want || !reset {
			t.Errorf("hash %x, want %x, reset %v", got, want, reset)
		}
		if id := b.Identity(); id != (state.Identity{ClusterID: 99, MemberID: 8}) {
			t.Errorf("identity %+v", id)
		}
		if cs := b.ConfState(); len(cs.Voters) != 2 || len(b.Members()) != 1 {
			t.Errorf("configuration %v, members %v", cs, b.Members())
		}
		b = b.reopen()
	}
}

// A compare that lacks its value goes on as if it were none, so a transaction can ask for the same value twice before it has it.
func TestTxnComparesOneValueTwice(t *testing.T) {
	s := newStore(t, state.Config{CacheBytes: 1, RingBytes: 1})
	var compares []*pb.Compare
	unequal := func(key, value string) {
		compares = append(compares, &pb.Compare{
			Key: []byte(key), Target: pb.Compare_VALUE, Result: pb.Compare_NOT_EQUAL, TargetUnion: &pb.Compare_Value{Value: []byte(value)},
		})
	}
	for i := range 8 {
		key := fmt.Sprint("key", i)
		s.must(put(key, "value"))
		unequal(key, "x")
	}
	unequal("key0", "y")
	s = s.reopen() // nothing is in memory but the index
	get := &pb.RequestOp{Request: &pb.RequestOp_RequestRange{RequestRange: &pb.RangeRequest{Key: []byte("key0")}}}
	resp, err := s.Txn(t.Context(), &pb.TxnRequest{Compare: compares, Success: []*pb.RequestOp{get}})
	if err != nil || !resp.Succeeded {
		t.Errorf("%v, %v", resp, err)
	}
}
