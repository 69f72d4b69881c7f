package kinefront

import (
	"context"
	"errors"

	"github.com/k3s-io/kine/pkg/server"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

// Bridge is kine's key-value service, kept from logging values and from misreading transactions.
type Bridge struct{ pb.KVServer }

// NewBridge returns kine's service for a started backend.
func NewBridge(backend server.Backend) *Bridge {
	return &Bridge{server.New(observed{Backend: backend, calls: newCalls()}, "unix", 0, "")}
}

// Range implements pb.KVServer.
func (b *Bridge) Range(ctx context.Context, r *pb.RangeRequest) (*pb.RangeResponse, error) {
	if r.Limit > 0 && len(r.RangeEnd) > 0 {
		ctx = context.WithValue(ctx, totalKey{}, new(int64))
	}
	response, err := b.KVServer.Range(ctx, r)
	return response, reveal(err)
}

// Txn implements pb.KVServer.
func (b *Bridge) Txn(ctx context.Context, r *pb.TxnRequest) (*pb.TxnResponse, error) {
	if fitOf(r) == unfit {
		return nil, server.ErrNotSupported
	}
	response, err := b.KVServer.Txn(ctx, r)
	return response, reveal(err)
}

type totalKey struct{}

// ReportTotal lets a backend's List say how many keys the whole range has. kine follows a limited List with a Count,
// which would otherwise be a second read, and could fail if a compaction came in between.
func ReportTotal(ctx context.Context, keys int64) {
	if total, ok := ctx.Value(totalKey{}).(*int64); ok {
		*total = keys
	}
}

// concealedError passes for a cancellation inside kine, which logs every other failed request with its values.
type concealedError struct{ error }

func (concealedError) Is(target error) bool { return target == context.Canceled }

func conceal(err error) error {
	if err == nil || errors.Is(err, server.ErrKeyExists) { // kine takes that one as an answer
		return err
	}
	return concealedError{err}
}

func reveal(err error) error {
	if concealed, ok := errors.AsType[concealedError](err); ok {
		return concealed.error
	}
	return err
}

// observed counts kine's calls of a backend, and conceals their errors.
type observed struct {
	server.Backend
	calls calls
}

func (o observed) Get(ctx context.Context, key string, at int64, keysOnly bool) (int64, *server.KeyValue, error) {
	o.calls.get.Inc()
	current, kv, err := o.Backend.Get(ctx, key, at, keysOnly)
	return current, kv, conceal(err)
}

func (o observed) List(ctx context.Context, key, end string, limit, at int64, keysOnly bool) (int64, []*server.KeyValue, error) {
	o.calls.list.Inc()
	current, kvs, err := o.Backend.List(ctx, key, end, limit, at, keysOnly)
	return current, kvs, conceal(err)
}

func (o observed) Count(ctx context.Context, key, end string, at int64) (current, keys int64, err error) {
	if total, ok := ctx.Value(totalKey{}).(*int64); ok && *total > 0 {
		return at, *total, nil
	}
	o.calls.count.Inc()
	current, keys, err = o.Backend.Count(ctx, key, end, at)
	return current, keys, conceal(err)
}

func (o observed) Create(ctx context.Context, key string, value []byte, lease int64) (int64, error) {
	o.calls.create.Inc()
	current, err := o.Backend.Create(ctx, key, value, lease)
	return current, conceal(err)
}

func (o observed) Update(ctx context.Context, key string, value []byte, revision, lease int64) (int64, *server.KeyValue, bool, error) {
	o.calls.update.Inc()
	current, kv, updated, err := o.Backend.Update(ctx, key, value, revision, lease)
	if err != nil {
		return 0, nil, false, concealedError{err}
	}
	return current, kv, updated, nil
}

func (o observed) Delete(ctx context.Context, key string, revision int64) (int64, *server.KeyValue, bool, error) {
	o.calls.delete.Inc()
	current, kv, deleted, err := o.Backend.Delete(ctx, key, revision)
	return current, kv, deleted, conceal(err)
}
