package etcdapi_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"strings"
	"testing"

	logtest "github.com/sirupsen/logrus/hooks/test"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/kubernetes"
	"google.golang.org/protobuf/proto"
	"k8s.io/component-base/metrics/legacyregistry"

	"github.com/atollhq/atoll/internal/checktest"
	"github.com/atollhq/atoll/pkg/datastore/etcdapi"
)

// kineCalls returns a function that tells how often kine has called the backend since.
func kineCalls(t *testing.T) func() map[string]int {
	gather := func() map[string]int {
		families, err := legacyregistry.DefaultGatherer.Gather()
		checktest.NoError(t, err)
		calls := map[string]int{}
		for _, f := range families {
			if f.GetName() == "atoll_kine_calls_total" {
				for _, m := range f.Metric {
					calls[m.Label[0].GetValue()] = int(m.Counter.GetValue())
				}
			}
		}
		return calls
	}
	before := gather()
	return func() map[string]int {
		calls := gather()
		for name := range calls {
			calls[name] -= before[name]
		}
		return calls
	}
}

func TestKubernetesRequestsPassThroughKine(t *testing.T) {
	m, ctx := start(t), t.Context()
	m.put(t, "/registry/b", "1")
	k, calls := kubernetes.Client{Client: m.Client}, kineCalls(t)
	created, err := k.OptimisticPut(ctx, "/registry/a", []byte("1"), 0, kubernetes.PutOptions{})
	checktest.NoError(t, err)
	updated, err := k.OptimisticPut(ctx, "/registry/a", []byte("2"), created.Revision, kubernetes.PutOptions{GetOnFailure: true})
	checktest.NoError(t, errors.Join(err,
		second(k.Get(ctx, "/registry/a", kubernetes.GetOptions{})),
		second(k.List(ctx, "/registry/", kubernetes.ListOptions{Limit: 1})),
		second(k.Count(ctx, "/registry/", kubernetes.CountOptions{})),
		second(k.OptimisticDelete(ctx, "/registry/a", updated.Revision, kubernetes.DeleteOptions{GetOnFailure: true}))))
	if got := fmt.Sprint(calls()); got != "map[count:1 create:1 delete:1 get:1 list:1 update:1]" {
		t.Errorf("kine made the calls %s", got)
	}
}

// The member without kine is the reference: package state compares its answers with a recording of etcd's.
func TestKineChangesNoAnswer(t *testing.T) {
	with, without, ctx := pb.NewKVClient(start(t).conn), etcdapi.WithoutKine(start(t).api), t.Context()
	near, calls := nearMisses{rand.New(rand.NewPCG(1, 2))}, kineCalls(t)
	same := func(request, got, want proto.Message, gotErr, wantErr error) {
		t.Helper()
		if fmt.Sprint(gotErr) != fmt.Sprint(wantErr) || (wantErr == nil && !proto.Equal(got, want)) {
			t.Fatalf("%v\n got %v, %v\nwant %v, %v", request, got, gotErr, want, wantErr)
		}
	}
	for range 4000 {
		key, revision := near.key(), near.Int64N(4)-1
		if now, err := without.Range(ctx, &pb.RangeRequest{Key: key}); err == nil && !near.rarely() {
			revision = 0
			if len(now.Kvs) > 0 {
				revision = now.Kvs[0].ModRevision
			}
		}
		txn := near.txn(key, revision)
		did, err := with.Txn(ctx, txn)
		should, wantErr := without.Txn(ctx, txn)
		same(txn, did, should, err, wantErr)

		r := near.read()
		got, err := with.Range(ctx, r)
		want, wantErr := without.Range(ctx, r)
		same(r, got, want, err, wantErr)
	}
	for call, n := range calls() {
		if n < 20 {
			t.Errorf("kine made only %d calls of %s", n, call)
		}
	}
}

// nearMisses makes the requests of Kubernetes, often with one detail changed.
type nearMisses struct{ *rand.Rand }

func (n nearMisses) rarely() bool { return n.IntN(6) == 0 }

func (n nearMisses) key() []byte {
	if n.rarely() {
		return []byte([]string{"compact_rev_key", "compact_rev_key_apiserver"}[n.IntN(2)])
	}
	return randomKey(n.Rand)
}

func (n nearMisses) read() *pb.RangeRequest {
	if n.rarely() {
		return randomRange(n.Rand)
	}
	return &pb.RangeRequest{Key: n.key(), RangeEnd: randomEnd(n.Rand), Limit: n.Int64N(4) - 1, Revision: randomRevision(n.Rand),
		KeysOnly: n.rarely(), CountOnly: n.rarely()}
}

func (n nearMisses) txn(key []byte, revision int64) *pb.TxnRequest {
	c := &pb.Compare{Key: key, Target: pb.Compare_MOD, TargetUnion: &pb.Compare_ModRevision{ModRevision: revision}}
	put, del, get := &pb.PutRequest{Key: key, Value: fmt.Append(nil, n.Int())}, &pb.DeleteRangeRequest{Key: key}, &pb.RangeRequest{Key: key}
	changes := []func(){
		func() { c.Key = n.key() },
		func() { c.RangeEnd = n.key() },
		func() { c.Result = pb.Compare_GREATER },
		func() { c.Target = pb.Compare_VERSION },
		func() { put.Key, del.Key = n.key(), n.key() },
		func() { put.PrevKv, del.PrevKv = true, true },
		func() { put.Lease, del.RangeEnd = 7, n.key() },
		func() { put.Value, put.IgnoreValue = nil, true },
		func() { get = n.read() },
		func() { get = n.read(); get.Key = key },
	}
	if i := n.IntN(2 * len(changes)); i < len(changes) {
		changes[i]()
	}
	txn := &pb.TxnRequest{Compare: []*pb.Compare{c}, Success: []*pb.RequestOp{{Request: &pb.RequestOp_RequestPut{RequestPut: put}}}}
	if n.IntN(3) == 0 {
		txn.Success[0].Request = &pb.RequestOp_RequestDeleteRange{RequestDeleteRange: del}
	}
	if (revision != 0) != n.rarely() {
		txn.Failure = []*pb.RequestOp{{Request: &pb.RequestOp_RequestRange{RequestRange: get}}}
	}
	return txn
}

func TestKineLogsNoValue(t *testing.T) {
	m, logs := start(t), logtest.NewGlobal()
	for key, revision := range map[string]int64{"/new": 0, "/old": m.put(t, "/old", "1")} {
		options := kubernetes.PutOptions{LeaseID: 7, GetOnFailure: revision != 0}
		_, err := kubernetes.Client{Client: m.Client}.OptimisticPut(t.Context(), key, []byte("secret"), revision, options)
		if !errors.Is(err, rpctypes.ErrLeaseNotFound) {
			t.Errorf("put of %s with an unknown lease: %v", key, err)
		}
	}
	for _, entry := range logs.AllEntries() {
		t.Errorf("kine logged %q", entry.Message)
	}
}

// churning deletes the last key after each read, as if another client wrote between the chunks of a stream.
type churning struct {
	etcdapi.State
	after func()
}

func (c churning) Range(ctx context.Context, r *pb.RangeRequest) (*pb.RangeResponse, error) {
	defer c.after()
	return c.State.Range(ctx, r)
}

func TestAStreamAddsUpToTheList(t *testing.T) {
	keys := make(chan string, 700)
	var m *member
	m = start(t, func(d *etcdapi.Deps) {
		d.State = churning{d.State, func() {
			if _, err := m.Delete(t.Context(), <-keys); err != nil {
				t.Error(err)
			}
		}}
	})
	for i := cap(keys); i > 0; i-- {
		key := fmt.Sprintf("/k/%03d", i)
		m.put(t, key, strings.Repeat("v", 4096))
		keys <- key
	}
	for _, limit := range []int64{0, 1, 10, 30, 100, 101, 500, 1000} {
		r := &pb.RangeRequest{Key: []byte("/k/"), RangeEnd: []byte(clientv3.GetPrefixRangeEnd("/k/")), Limit: limit}
		want, err := m.state.Range(t.Context(), r)
		checktest.NoError(t, err)
		want.Header.ClusterId, want.Header.MemberId = clusterID, memberID
		_, want.Header.RaftTerm = m.group.Leader()
		stream, err := pb.NewKVClient(m.conn).RangeStream(t.Context(), r)
		checktest.NoError(t, err)
		got := new(pb.RangeResponse)
		for {
			chunk, err := stream.Recv()
			if errors.Is(err, io.EOF) {
				break
			}
			checktest.NoError(t, err)
			if size := proto.Size(chunk); size > 1200<<10 || got.Header != nil {
				t.Errorf("limit %d: a chunk of %d bytes follows the header %v", limit, size, got.Header)
			}
			proto.Merge(got, chunk.RangeResponse)
		}
		if !proto.Equal(got, want) {
			t.Errorf("limit %d: %d of %d keys at %v, want %d of %d at %v", limit, len(got.Kvs), got.Count, got.Header, len(want.Kvs), want.Count, want.Header)
		}
	}
}
