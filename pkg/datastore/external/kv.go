package external

import (
	"context"
	"errors"

	"github.com/k3s-io/kine/pkg/server"
	"go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// kvServer is kine's key-value service with the two calls that Kubernetes never makes and people with etcdctl do. kine's Put confirms a value that it
// has dropped when another key was written since this one, and it has no DeleteRange.
type kvServer struct {
	etcdserverpb.KVServer
	backend server.Backend
}

// tries bounds how often a write is repeated that another one has overtaken: kine reports a database that refuses it in the same way.
const tries = 100

func overtaken() error {
	return status.Error(codes.Aborted, "nothing was written: others keep changing this key, or the database refuses writes")
}

// Put implements etcdserverpb.KVServer.
func (s kvServer) Put(ctx context.Context, r *etcdserverpb.PutRequest) (*etcdserverpb.PutResponse, error) {
	if r.IgnoreValue || r.IgnoreLease {
		return nil, status.Error(codes.Unimplemented, "on an external database a put needs its value and its lease")
	}
	for range tries {
		_, before, err := s.backend.Get(ctx, string(r.Key), 0, false)
		if err != nil {
			return nil, err
		}
		revision, written, err := s.replace(ctx, r, before)
		if err != nil {
			return nil, err
		}
		if written {
			answer := &etcdserverpb.PutResponse{Header: &etcdserverpb.ResponseHeader{Revision: revision}}
			if r.PrevKv {
				answer.PrevKv = keyValue(before)
			}
			return answer, nil
		}
	}
	return nil, overtaken()
}

// replace writes a value if its key is still as it was before; nil is a key that was not there.
func (s kvServer) replace(ctx context.Context, r *etcdserverpb.PutRequest, before *server.KeyValue) (revision int64, written bool, err error) {
	if before != nil {
		revision, _, written, err = s.backend.Update(ctx, string(r.Key), r.Value, before.ModRevision, r.Lease)
		return revision, written, err
	}
	revision, err = s.backend.Create(ctx, string(r.Key), r.Value, r.Lease)
	if errors.Is(err, server.ErrKeyExists) {
		return 0, false, nil
	}
	return revision, err == nil, err
}

// DeleteRange implements etcdserverpb.KVServer, for one key: kine cannot delete several in one revision.
func (s kvServer) DeleteRange(ctx context.Context, r *etcdserverpb.DeleteRangeRequest) (*etcdserverpb.DeleteRangeResponse, error) {
	if len(r.RangeEnd) > 0 {
		return nil, status.Error(codes.Unimplemented, "on an external database keys are deleted one by one")
	}
	for range tries {
		revision, before, err := s.backend.Get(ctx, string(r.Key), 0, false)
		if err != nil {
			return nil, err
		}
		answer := &etcdserverpb.DeleteRangeResponse{Header: &etcdserverpb.ResponseHeader{Revision: revision}}
		if before == nil {
			return answer, nil
		}
		revision, _, deleted, err := s.backend.Delete(ctx, string(r.Key), before.ModRevision)
		if err != nil {
			return nil, err
		}
		if deleted {
			answer.Header.Revision, answer.Deleted = revision, 1
			if r.PrevKv {
				answer.PrevKvs = []*mvccpb.KeyValue{keyValue(before)}
			}
			return answer, nil
		}
	}
	return nil, overtaken()
}

// Txn implements etcdserverpb.KVServer. kine accepts a get with an unconditional delete, but then deletes nothing.
func (s kvServer) Txn(ctx context.Context, r *etcdserverpb.TxnRequest) (*etcdserverpb.TxnResponse, error) {
	if len(r.Compare)+len(r.Failure) > 0 || len(r.Success) != 2 || r.Success[0].GetRequestRange() == nil || r.Success[1].GetRequestDeleteRange() == nil {
		return s.KVServer.Txn(ctx, r)
	}
	del := r.Success[1].GetRequestDeleteRange()
	done, err := s.DeleteRange(ctx, &etcdserverpb.DeleteRangeRequest{Key: del.Key, RangeEnd: del.RangeEnd, PrevKv: true})
	if err != nil {
		return nil, err
	}
	op := &etcdserverpb.ResponseOp{Response: &etcdserverpb.ResponseOp_ResponseDeleteRange{ResponseDeleteRange: done}}
	return &etcdserverpb.TxnResponse{Header: done.Header, Succeeded: true, Responses: []*etcdserverpb.ResponseOp{op}}, nil
}

// strictDeletes corrects kine's databases, which confirm the deletion of a key that never existed. kine's bridge then
// panics if the client asks for the previous value.
type strictDeletes struct{ server.Backend }

func (b strictDeletes) Delete(ctx context.Context, key string, revision int64) (int64, *server.KeyValue, bool, error) {
	current, kv, deleted, err := b.Backend.Delete(ctx, key, revision)
	return current, kv, deleted && kv != nil, err
}
