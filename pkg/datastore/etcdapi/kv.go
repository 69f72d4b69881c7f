package etcdapi

import (
	"context"
	"errors"
	"fmt"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/atollhq/atoll/pkg/datastore/state"
)

// kvServer is etcd's KV service for the requests that do not go through kine.
type kvServer struct {
	pb.UnimplementedKVServer
	*API
}

// Range implements pb.KVServer.
func (s *kvServer) Range(ctx context.Context, r *pb.RangeRequest) (*pb.RangeResponse, error) {
	if err := checkRange(r); err != nil {
		return nil, err
	}
	response, err := read(ctx, s.API, !r.Serializable, func() (*pb.RangeResponse, error) { return s.State.Range(ctx, r) })
	if err != nil {
		return nil, toGRPC(err)
	}
	s.fill(response.Header)
	return response, nil
}

// Put implements pb.KVServer.
func (s *kvServer) Put(ctx context.Context, r *pb.PutRequest) (*pb.PutResponse, error) {
	if err := checkPut(r); err != nil {
		return nil, err
	}
	response, err := write[*pb.PutResponse](ctx, s.API, &pb.InternalRaftRequest{Put: r})
	if err != nil {
		return nil, err
	}
	s.fill(response.Header)
	return response, nil
}

// DeleteRange implements pb.KVServer.
func (s *kvServer) DeleteRange(ctx context.Context, r *pb.DeleteRangeRequest) (*pb.DeleteRangeResponse, error) {
	if err := checkDelete(r); err != nil {
		return nil, err
	}
	response, err := write[*pb.DeleteRangeResponse](ctx, s.API, &pb.InternalRaftRequest{DeleteRange: r})
	if err != nil {
		return nil, err
	}
	s.fill(response.Header)
	return response, nil
}

// Txn implements pb.KVServer. One that writes nothing needs no entry in the log.
func (s *kvServer) Txn(ctx context.Context, r *pb.TxnRequest) (*pb.TxnResponse, error) {
	if err := checkTxn(r, maxTxnOps); err != nil {
		return nil, err
	}
	if err := checkKeys(r); err != nil {
		return nil, err
	}
	var response *pb.TxnResponse
	var err error
	if readOnly(r) {
		response, err = read(ctx, s.API, !serializable(r), func() (*pb.TxnResponse, error) { return s.State.Txn(ctx, r) })
		err = toGRPC(err)
	} else {
		response, err = write[*pb.TxnResponse](ctx, s.API, &pb.InternalRaftRequest{Txn: r})
	}
	if err != nil {
		return nil, err
	}
	s.fill(response.Header)
	return response, nil
}

// Compact implements pb.KVServer. Compacted revisions are gone for readers when it returns; their rows are deleted later, a few at a
// time, so that Physical has nothing to wait for: hashes and sizes in use do not count such rows.
func (s *kvServer) Compact(ctx context.Context, r *pb.CompactionRequest) (*pb.CompactionResponse, error) {
	response, err := write[*pb.CompactionResponse](ctx, s.API, &pb.InternalRaftRequest{Compaction: r})
	if err != nil {
		return nil, err
	}
	s.fill(response.Header)
	return response, nil
}

// read answers from the local state, after the group has confirmed that it holds everything acknowledged so far.
func read[R any](ctx context.Context, a *API, linearizable bool, from func() (R, error)) (R, error) {
	var none R
	for {
		if linearizable {
			if err := a.Group.ReadIndex(ctx); err != nil {
				return none, err
			}
		}
		response, err := from()
		if errors.Is(err, state.ErrReset) && ctx.Err() == nil {
			continue // a snapshot took the state's place in the middle of it
		}
		return response, err
	}
}

// write has the group agree on a request and returns the answer, or an error as a client gets it.
func write[R any](ctx context.Context, a *API, r *pb.InternalRaftRequest) (R, error) {
	var none R
	result, err := a.Group.Propose(ctx, r)
	if err != nil {
		return none, toGRPC(err)
	}
	answer, err := result.Response(ctx)
	if err != nil {
		return none, toGRPC(err)
	}
	response, ok := answer.(R)
	if !ok {
		return none, toGRPC(fmt.Errorf("the state answered with a %T", answer))
	}
	return response, nil
}
