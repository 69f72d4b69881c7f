// Package kinefront is the key-value service of every datastore. The API server's gets, lists, creates, updates and
// deletes go through kine's bridge to a kine backend: replicated SQLite, PostgreSQL or MySQL. The datastore's own
// service takes the requests that kine lacks or would answer differently from etcd; docs/reference/datastore.md lists
// them.
package kinefront

import (
	"context"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

// Front routes each request to kine or to the datastore's own service.
type Front struct {
	pb.KVServer // the datastore's own service
	Kine        *Bridge
	// Identify adds the cluster, the member and the Raft term to a header of kine, which knows only the revision.
	Identify func(*pb.ResponseHeader)
}

// Range implements pb.KVServer.
func (f *Front) Range(ctx context.Context, r *pb.RangeRequest) (*pb.RangeResponse, error) {
	if !exactRange(r) {
		return f.KVServer.Range(ctx, r)
	}
	response, err := f.Kine.Range(ctx, r)
	if err == nil && f.Identify != nil {
		f.Identify(response.Header)
	}
	return response, err
}

// Txn implements pb.KVServer.
func (f *Front) Txn(ctx context.Context, r *pb.TxnRequest) (*pb.TxnResponse, error) {
	if fitOf(r) != exact {
		return f.KVServer.Txn(ctx, r)
	}
	response, err := f.Kine.Txn(ctx, r)
	if err == nil && f.Identify != nil {
		f.Identify(response.Header)
	}
	return response, err
}
