package snapshot_test

import (
	"context"
	"os"
	"path/filepath"
	"testing"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"

	"github.com/atollhq/atoll/pkg/backup/snapshot"
)

// keyStore is a datastore with one key.
type keyStore struct {
	etcdserverpb.KVClient
	value []byte
}

func (s *keyStore) Put(_ context.Context, r *etcdserverpb.PutRequest, _ ...grpc.CallOption) (*etcdserverpb.PutResponse, error) {
	s.value = r.Value
	return &etcdserverpb.PutResponse{}, nil
}

func (s *keyStore) Txn(_ context.Context, r *etcdserverpb.TxnRequest, _ ...grpc.CallOption) (*etcdserverpb.TxnResponse, error) {
	if s.value == nil {
		s.value = r.Success[0].GetRequestPut().Value
		return &etcdserverpb.TxnResponse{Succeeded: true}, nil
	}
	found := &etcdserverpb.ResponseOp_ResponseRange{ResponseRange: &etcdserverpb.RangeResponse{Kvs: []*mvccpb.KeyValue{{Value: s.value}}}}
	return &etcdserverpb.TxnResponse{Responses: []*etcdserverpb.ResponseOp{{Response: found}}}, nil
}

func TestRekeyedServerKeepsItsKeyAndPublishesItOnRequest(t *testing.T) {
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	client := &clientv3.Client{KV: clientv3.NewKVFromKVClient(&keyStore{}, nil)}
	share := func(dir string) snapshot.Signer {
		key, err := snapshot.ShareKey(t.Context(), client, dir)
		check(err)
		return key.Signer()
	}
	rekeyed, other := t.TempDir(), t.TempDir()
	old := share(rekeyed)
	next, err := snapshot.NextKeyFile(rekeyed)
	check(err)
	check(os.WriteFile(filepath.Join(rekeyed, snapshot.KeyFile), next, 0o600))
	if share(rekeyed) == old || share(other) != old {
		t.Fatal("the new key was lost, or reached the datastore too early")
	}
	check(snapshot.PublishKey(t.Context(), client, rekeyed))
	share(other)
	keys, err := snapshot.LoadKeys(filepath.Join(other, snapshot.KeyFile))
	if err != nil || len(keys) != 2 || keys[0].Signer() != share(rekeyed) || keys[1].Signer() != old {
		t.Errorf("the other server has %d keys (%v), want the new one and the old one", len(keys), err)
	}
}
