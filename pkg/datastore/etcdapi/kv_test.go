package etcdapi_test

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

func TestHeaders(t *testing.T) {
	m := start(t)
	ctx := t.Context()
	check := func(what string, h *pb.ResponseHeader, revision int64) {
		t.Helper()
		if h.GetClusterId() != clusterID || h.GetMemberId() != memberID || h.GetRaftTerm() != 1 || h.GetRevision() != revision {
			t.Errorf("%s: header %v, want revision %d", what, h, revision)
		}
	}
	get, err := m.Get(ctx, "a")
	if err != nil {
		t.Fatal(err)
	}
	check("get of an empty store", get.Header, 1)
	put, err := m.Put(ctx, "a", "1")
	if err != nil {
		t.Fatal(err)
	}
	check("put", put.Header, 2)
	m.put(t, "b", "1")
	old, err := m.Get(ctx, "a", clientv3.WithRev(2))
	if err != nil {
		t.Fatal(err)
	}
	check("get at an old revision", old.Header, 3)
	txn, err := m.Txn(ctx).Then(clientv3.OpPut("a", "2"), clientv3.OpGet("a")).Commit()
	if err != nil {
		t.Fatal(err)
	}
	check("txn", txn.Header, 4)
	del, err := m.Delete(ctx, "nothing")
	if err != nil {
		t.Fatal(err)
	}
	check("delete of nothing", del.Header, 4)
	compact, err := m.Compact(ctx, 3)
	if err != nil {
		t.Fatal(err)
	}
	check("compact", compact.Header, 4)
	grant, err := m.Grant(ctx, 60)
	if err != nil {
		t.Fatal(err)
	}
	check("lease", grant.ResponseHeader, 4)
}

// TestErrors holds the front to etcd's error values: clients compare them.
func TestErrors(t *testing.T) {
	m := start(t)
	ctx := t.Context()
	for range 4 {
		m.put(t, "k", "v")
	}
	if _, err := m.Compact(ctx, 3); err != nil {
		t.Fatal(err)
	}
	raw := pb.NewKVClient(m.conn)
	many := make([]clientv3.Op, 129)
	for i := range many {
		many[i] = clientv3.OpGet("k")
	}
	txn := func(ops ...clientv3.Op) func() error {
		return func() error { _, err := m.Txn(ctx).Then(ops...).Commit(); return err }
	}
	put, get := clientv3.OpPut, clientv3.OpGet
	inner := func(then, otherwise []clientv3.Op) clientv3.Op { return clientv3.OpTxn(nil, then, otherwise) }
	ops := func(ops ...clientv3.Op) []clientv3.Op { return ops }
	for _, row := range []struct {
		name string
		do   func() error
		want error
	}{
		{"get of an empty key", func() error { _, err := m.Get(ctx, ""); return err }, rpctypes.ErrEmptyKey},
		{"put of an empty key", func() error { _, err := m.Put(ctx, "", ""); return err }, rpctypes.ErrEmptyKey},
		{"delete of an empty key", func() error { _, err := m.Delete(ctx, ""); return err }, rpctypes.ErrEmptyKey},
		{"comparison of an empty key", func() error {
			_, err := m.Txn(ctx).If(clientv3.Compare(clientv3.Version(""), "=", 0)).Commit()
			return err
		}, rpctypes.ErrEmptyKey},
		{"unknown sort order", func() error {
			_, err := raw.Range(ctx, &pb.RangeRequest{Key: []byte("k"), SortOrder: 7})
			return rpctypes.Error(err)
		}, rpctypes.ErrInvalidSortOption},
		{"unknown sort target", func() error {
			_, err := raw.Range(ctx, &pb.RangeRequest{Key: []byte("k"), SortTarget: -1})
			return rpctypes.Error(err)
		}, rpctypes.ErrInvalidSortOption},
		{"value with ignore value", func() error { _, err := m.Put(ctx, "k", "v", clientv3.WithIgnoreValue()); return err }, rpctypes.ErrValueProvided},
		{"lease with ignore lease", func() error {
			_, err := raw.Put(ctx, &pb.PutRequest{Key: []byte("k"), Lease: 7, IgnoreLease: true})
			return rpctypes.Error(err)
		}, rpctypes.ErrLeaseProvided},
		{"ignored value of nothing", func() error { _, err := m.Put(ctx, "none", "", clientv3.WithIgnoreValue()); return err }, rpctypes.ErrKeyNotFound},
		{"unknown lease", func() error { _, err := m.Put(ctx, "k", "v", clientv3.WithLease(7)); return err }, rpctypes.ErrLeaseNotFound},
		{"unknown lease in a txn", txn(put("k", "v", clientv3.WithLease(7))), rpctypes.ErrLeaseNotFound},
		{"compacted revision", func() error { _, err := m.Get(ctx, "k", clientv3.WithRev(2)); return err }, rpctypes.ErrCompacted},
		{"future revision", func() error { _, err := m.Get(ctx, "k", clientv3.WithRev(9)); return err }, rpctypes.ErrFutureRev},
		{"compacted revision in a txn", txn(get("k", clientv3.WithRev(2))), rpctypes.ErrCompacted},
		{"future revision in a txn that writes", txn(put("j", "v"), get("k", clientv3.WithRev(99))), rpctypes.ErrFutureRev},
		{"compact again", func() error { _, err := m.Compact(ctx, 3); return err }, rpctypes.ErrCompacted},
		{"compact the future", func() error { _, err := m.Compact(ctx, 99); return err }, rpctypes.ErrFutureRev},
		{"too many operations", txn(many...), rpctypes.ErrTooManyOps},
		{"too many operations inside", txn(inner(many[:128], nil)), rpctypes.ErrTooManyOps},
		{"too many comparisons", func() error {
			cmps := make([]clientv3.Cmp, 129)
			for i := range cmps {
				cmps[i] = clientv3.Compare(clientv3.Version("k"), "=", 0)
			}
			_, err := m.Txn(ctx).If(cmps...).Commit()
			return err
		}, rpctypes.ErrTooManyOps},
		{"operation without a request", func() error {
			_, err := raw.Txn(ctx, &pb.TxnRequest{Success: []*pb.RequestOp{{}}})
			return rpctypes.Error(err)
		}, rpctypes.ErrKeyNotFound},
		{"key twice", txn(put("k", "1"), put("k", "2")), rpctypes.ErrDuplicateKey},
		{"key and its deletion", txn(clientv3.OpDelete("k"), put("k", "2")), rpctypes.ErrDuplicateKey},
		{"key and its range's deletion", txn(put("k", "2"), clientv3.OpDelete("a", clientv3.WithRange("z"))), rpctypes.ErrDuplicateKey},
		{"key and the deletion of all after", txn(put("k", "2"), clientv3.OpDelete("a", clientv3.WithFromKey())), rpctypes.ErrDuplicateKey},
		{"key twice inside", txn(inner(ops(put("k", "1"), put("k", "2")), nil)), rpctypes.ErrDuplicateKey},
		{"key inside and outside", txn(put("k", "1"), inner(nil, ops(put("k", "1")))), rpctypes.ErrDuplicateKey},
		{"key deleted outside", txn(clientv3.OpDelete("k"), inner(ops(put("k", "1")), nil)), rpctypes.ErrDuplicateKey},
		{"key deleted inside", txn(put("k", "1"), inner(ops(clientv3.OpDelete("j", clientv3.WithRange("l"))), nil)), rpctypes.ErrDuplicateKey},
		{"key in two transactions", txn(inner(ops(put("k", "1")), nil), inner(nil, ops(put("k", "1")))), rpctypes.ErrDuplicateKey},
		{"request too large", func() error { _, err := m.Put(ctx, "k", strings.Repeat("x", 1536<<10)); return err }, rpctypes.ErrRequestTooLarge},
		{"lease too long", func() error { _, err := m.Grant(ctx, 9_000_000_001); return err }, rpctypes.ErrLeaseTTLTooLarge},
		{"lease twice", func() error {
			if _, err := pb.NewLeaseClient(m.conn).LeaseGrant(ctx, &pb.LeaseGrantRequest{ID: 5, TTL: 60}); err != nil {
				return err
			}
			_, err := pb.NewLeaseClient(m.conn).LeaseGrant(ctx, &pb.LeaseGrantRequest{ID: 5, TTL: 60})
			return rpctypes.Error(err)
		}, rpctypes.ErrLeaseExist},
		{"revocation of an unknown lease", func() error { _, err := m.Revoke(ctx, 99); return err }, rpctypes.ErrLeaseNotFound},
		{"users", func() error { _, err := m.Authenticate(ctx, "root", "x"); return err }, rpctypes.ErrAuthNotEnabled},

		{"one key on both branches", txn(inner(ops(put("x", "1")), ops(put("x", "1")))), nil},
		{"deletions that overlap", txn(clientv3.OpDelete("a", clientv3.WithRange("z")), clientv3.OpDelete("k")), nil},
		{"deletion of nothing", txn(clientv3.OpDelete("z", clientv3.WithRange("a")), put("k", "1")), nil},
		{"deletion of the neighbours", txn(clientv3.OpDelete("a", clientv3.WithRange("k")), clientv3.OpDelete("k\x00", clientv3.WithFromKey()), put("k", "1")), nil},
	} {
		t.Run(row.name, func(t *testing.T) {
			if err := row.do(); !errors.Is(err, row.want) {
				t.Errorf("%v, want %v", err, row.want)
			}
		})
	}
	if _, err := m.Put(ctx, "k", strings.Repeat("x", 3<<20)); status.Code(err) != codes.ResourceExhausted {
		t.Errorf("a message of 3 MiB: %v", err)
	}
}

// TestTransactionsWithinTransactions are refused before their depth costs anything.
func TestTransactionsWithinTransactions(t *testing.T) {
	m := start(t)
	nest := func(depth int) *pb.TxnRequest {
		r := &pb.TxnRequest{Success: []*pb.RequestOp{{Request: &pb.RequestOp_RequestPut{RequestPut: &pb.PutRequest{Key: []byte("deep")}}}}}
		for range depth {
			r = &pb.TxnRequest{Success: []*pb.RequestOp{{Request: &pb.RequestOp_RequestTxn{RequestTxn: r}}}}
		}
		return r
	}
	raw := pb.NewKVClient(m.conn)
	if _, err := raw.Txn(t.Context(), nest(127)); err != nil {
		t.Errorf("as deep as etcd allows: %v", err)
	}
	for _, depth := range []int{128, 129, 2_000} {
		if _, err := raw.Txn(t.Context(), nest(depth)); err == nil || !strings.Contains(err.Error(), rpctypes.ErrTooManyOps.Error()) {
			t.Errorf("%d levels: %v", depth, err)
		}
	}
}

func TestReadsWithoutAnEntryInTheLog(t *testing.T) {
	m := start(t)
	ctx := t.Context()
	m.put(t, "a", "1")
	read := func(what string, linearizable int64, do func() error) {
		t.Helper()
		index, _ := m.state.Applied()
		before := m.group.reads.Load()
		if err := do(); err != nil {
			t.Errorf("%s: %v", what, err)
		}
		if after, _ := m.state.Applied(); after != index {
			t.Errorf("%s: an entry in the log", what)
		}
		if n := m.group.reads.Load() - before; n != linearizable {
			t.Errorf("%s: the group was asked %d times, want %d", what, n, linearizable)
		}
	}
	read("get", 1, func() error { _, err := m.Get(ctx, "a"); return err })
	read("serializable get", 0, func() error { _, err := m.Get(ctx, "a", clientv3.WithSerializable()); return err })
	read("txn that reads", 1, func() error {
		r, err := m.Txn(ctx).If(clientv3.Compare(clientv3.Value("a"), "=", "1")).Then(clientv3.OpGet("a")).Commit()
		if err == nil && (!r.Succeeded || string(r.Responses[0].GetResponseRange().Kvs[0].Value) != "1") {
			t.Errorf("answer %v", r)
		}
		return err
	})
	read("txn that compares", 1, func() error {
		_, err := m.Txn(ctx).If(clientv3.Compare(clientv3.Value("a"), "=", "1")).Commit()
		return err
	})
	read("txn with serializable reads", 0, func() error {
		_, err := m.Txn(ctx).Then(clientv3.OpGet("a", clientv3.WithSerializable())).Commit()
		return err
	})
}

func TestWithoutALeader(t *testing.T) {
	m := start(t)
	m.put(t, "a", "1")
	m.group.elect(0)
	ctx := within(t, time.Minute)
	if r, err := m.Get(ctx, "a", clientv3.WithSerializable()); err != nil || len(r.Kvs) != 1 {
		t.Errorf("serializable get: %v, %v", r, err)
	}
	if r, err := m.Status(ctx, m.socket); err != nil || r.Leader != 0 || len(r.Errors) != 1 || r.Errors[0] != "etcdserver: no leader" {
		t.Errorf("status: %v, %v", r, err)
	}
	raw := pb.NewKVClient(m.conn) // the client would try again
	if _, err := raw.Range(ctx, &pb.RangeRequest{Key: []byte("a")}); !errors.Is(rpctypes.Error(err), rpctypes.ErrNoLeader) {
		t.Errorf("get: %v", err)
	}
	if _, err := raw.Put(ctx, &pb.PutRequest{Key: []byte("a")}); !errors.Is(rpctypes.Error(err), rpctypes.ErrNoLeader) {
		t.Errorf("put: %v", err)
	}
	if _, err := raw.Range(clientv3.WithRequireLeader(ctx), &pb.RangeRequest{Key: []byte("a"), Serializable: true}); !errors.Is(rpctypes.Error(err), rpctypes.ErrNoLeader) {
		t.Errorf("serializable get that asks for a leader: %v", err)
	}
}

func TestLearner(t *testing.T) {
	m := start(t)
	if _, err := m.group.Propose(t.Context(), &pb.InternalRaftRequest{Put: &pb.PutRequest{Key: []byte("a"), Value: []byte("1")}}); err != nil {
		t.Fatal(err)
	}
	m.group.conf(t, raftpb.ConfState{Voters: []uint64{7}, Learners: []uint64{memberID}})
	ctx := within(t, time.Minute)
	if _, err := m.Get(ctx, "a", clientv3.WithSerializable()); err != nil {
		t.Errorf("serializable get: %v", err)
	}
	if r, err := m.Status(ctx, m.socket); err != nil || !r.IsLearner {
		t.Errorf("status: %v, %v", r, err)
	}
	if r, err := m.Snapshot(ctx); err != nil {
		t.Errorf("snapshot: %v", err)
	} else {
		r.Close()
	}
	refused := map[string]func() error{
		"get": func() error { _, err := m.Get(ctx, "a"); return err },
		"put": func() error { _, err := m.Put(ctx, "a", "2"); return err },
		"txn": func() error {
			_, err := m.Txn(ctx).Then(clientv3.OpGet("a", clientv3.WithSerializable())).Commit()
			return err
		},
		"lease":       func() error { _, err := m.Grant(ctx, 60); return err },
		"member list": func() error { _, err := m.MemberList(ctx); return err },
		"watch": func() error {
			stream, err := pb.NewWatchClient(m.conn).Watch(ctx)
			if err == nil {
				create := &pb.WatchRequest_CreateRequest{CreateRequest: &pb.WatchCreateRequest{Key: []byte("a")}}
				_ = stream.Send(&pb.WatchRequest{RequestUnion: create}) // Recv returns the stream's error
				_, err = stream.Recv()
			}
			return rpctypes.Error(err)
		},
	}
	for name, do := range refused {
		if err := do(); status.Convert(clientError(err)).Message() != rpctypes.ErrorDesc(rpctypes.ErrGRPCNotSupportedForLearner) {
			t.Errorf("%s: %v", name, err)
		}
	}
	m.group.conf(t, raftpb.ConfState{Voters: []uint64{7, memberID}})
	for name, do := range refused {
		if err := do(); err != nil {
			t.Errorf("%s, once it votes: %v", name, err)
		}
	}
}

// clientError returns an error of the client as the server's.
func clientError(err error) error {
	var e rpctypes.EtcdError
	if errors.As(err, &e) {
		return status.Error(e.Code(), e.Error())
	}
	return err
}

func TestDeadlineIsTheClients(t *testing.T) {
	m := start(t)
	m.group.set(func() { m.group.readErr = context.DeadlineExceeded })
	if _, err := pb.NewKVClient(m.conn).Range(t.Context(), &pb.RangeRequest{Key: []byte("a")}); status.Code(err) != codes.DeadlineExceeded {
		t.Errorf("%v", err)
	}
}
