package etcdapi

import (
	"context"
	"unsafe"

	"github.com/k3s-io/kine/pkg/server"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/atollhq/atoll/pkg/datastore/kinefront"
)

// kineServer is the KV service that clients reach. The interceptors find the member through API.
type kineServer struct {
	*kinefront.Front
	*API
}

func newKineServer(a *API) *kineServer {
	return &kineServer{&kinefront.Front{KVServer: &kvServer{API: a}, Kine: kinefront.NewBridge(backend{a}), Identify: a.fill}, a}
}

// backend is the replicated store as a kine backend. Reads are linearizable. Each write is one entry of the Raft log,
// in the form of etcd's transactions, so that members of every release apply the same entries.
type backend struct{ *API }

// Start has nothing to do: the member opens its state and log before it serves.
func (backend) Start(context.Context) error { return nil }

func (b backend) read(ctx context.Context, r *pb.RangeRequest) (*pb.RangeResponse, error) {
	response, err := read(ctx, b.API, true, func() (*pb.RangeResponse, error) { return b.State.Range(ctx, r) })
	return response, toGRPC(err)
}

func (b backend) Get(ctx context.Context, key string, at int64, keysOnly bool) (int64, *server.KeyValue, error) {
	found, err := b.read(ctx, &pb.RangeRequest{Key: []byte(key), Revision: at, KeysOnly: keysOnly})
	return found.GetHeader().GetRevision(), firstOf(found), err
}

func (b backend) List(ctx context.Context, key, end string, limit, at int64, keysOnly bool) (int64, []*server.KeyValue, error) {
	found, err := b.read(ctx, &pb.RangeRequest{Key: []byte(key), RangeEnd: []byte(end), Limit: limit, Revision: at, KeysOnly: keysOnly})
	if err != nil {
		return 0, nil, err
	}
	kinefront.ReportTotal(ctx, found.Count)
	kvs, list := make([]server.KeyValue, len(found.Kvs)), make([]*server.KeyValue, len(found.Kvs))
	for i, kv := range found.Kvs {
		kvs[i], list[i] = toKine(kv), &kvs[i]
	}
	return found.Header.Revision, list, nil
}

func (b backend) Count(ctx context.Context, key, end string, at int64) (current, keys int64, err error) {
	found, err := b.read(ctx, &pb.RangeRequest{Key: []byte(key), RangeEnd: []byte(end), Revision: at, CountOnly: true})
	return found.GetHeader().GetRevision(), found.GetCount(), err
}

func (b backend) Create(ctx context.Context, key string, value []byte, lease int64) (int64, error) {
	current, _, created, err := b.Update(ctx, key, value, 0, lease)
	if err == nil && !created {
		err = server.ErrKeyExists
	}
	return current, err
}

func (b backend) Update(ctx context.Context, key string, value []byte, revision, lease int64) (int64, *server.KeyValue, bool, error) {
	put := &pb.PutRequest{Key: []byte(key), Value: value, Lease: lease}
	return b.change(ctx, put.Key, revision, &pb.RequestOp{Request: &pb.RequestOp_RequestPut{RequestPut: put}})
}

func (b backend) Delete(ctx context.Context, key string, revision int64) (int64, *server.KeyValue, bool, error) {
	del := &pb.DeleteRangeRequest{Key: []byte(key)}
	return b.change(ctx, del.Key, revision, &pb.RequestOp{Request: &pb.RequestOp_RequestDeleteRange{RequestDeleteRange: del}})
}

// change applies op if the key is still at a revision, and otherwise returns what the key holds instead.
func (b backend) change(ctx context.Context, key []byte, revision int64, op *pb.RequestOp) (int64, *server.KeyValue, bool, error) {
	txn := &pb.TxnRequest{
		Compare: []*pb.Compare{{Key: key, Target: pb.Compare_MOD, TargetUnion: &pb.Compare_ModRevision{ModRevision: revision}}},
		Success: []*pb.RequestOp{op},
	}
	if revision != 0 {
		txn.Failure = []*pb.RequestOp{{Request: &pb.RequestOp_RequestRange{RequestRange: &pb.RangeRequest{Key: key}}}}
	}
	done, err := write[*pb.TxnResponse](ctx, b.API, &pb.InternalRaftRequest{Txn: txn})
	if err != nil {
		return 0, nil, false, err
	}
	var instead *server.KeyValue
	if len(done.Responses) > 0 {
		instead = firstOf(done.Responses[0].GetResponseRange())
	}
	return done.Header.Revision, instead, done.Succeeded, nil
}

func (b backend) CurrentRevision(context.Context) (int64, error) {
	current, _ := b.State.Revision()
	return current, nil
}

func (b backend) DbSize(ctx context.Context) (int64, error) {
	size, _, err := b.State.Size(ctx)
	return size, toGRPC(err)
}

func (b backend) Compact(ctx context.Context, revision int64) (int64, error) {
	done, err := write[*pb.CompactionResponse](ctx, b.API, &pb.InternalRaftRequest{Compaction: &pb.CompactionRequest{Revision: revision}})
	return done.GetHeader().GetRevision(), err
}

// Watch fails, because only kine's watch service calls it, and the member registers its own.
func (backend) Watch(context.Context, int64) server.WatchResult {
	events, failure := refusedStream[server.EventBatch]()
	return server.WatchResult{Eventc: events, Errorc: failure}
}

// ListStream fails, because the front makes its streams from List.
func (backend) ListStream(context.Context, string, string, int64, int64, bool) server.ListResult {
	kvs, failure := refusedStream[*server.KeyValue]()
	return server.ListResult{KVc: kvs, Errorc: failure}
}

func refusedStream[T any]() (<-chan T, <-chan error) {
	items, failure := make(chan T), make(chan error, 1)
	close(items)
	failure <- status.Error(codes.Unimplemented, "the replicated store does not stream through kine")
	return items, failure
}

func firstOf(found *pb.RangeResponse) *server.KeyValue {
	if len(found.GetKvs()) == 0 {
		return nil
	}
	return new(toKine(found.Kvs[0]))
}

// toKine does not copy the key: the state made the bytes for this response, and kine copies them again.
func toKine(kv *mvccpb.KeyValue) server.KeyValue {
	return server.KeyValue{
		Key: unsafe.String(unsafe.SliceData(kv.Key), len(kv.Key)), Value: kv.Value, Version: kv.Version,
		CreateRevision: kv.CreateRevision, ModRevision: kv.ModRevision, Lease: kv.Lease,
	}
}
