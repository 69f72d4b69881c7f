package liveness

import (
	"context"
	"testing"

	"go.etcd.io/etcd/api/v3/mvccpb"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/atollhq/atoll/internal/releasedtest"
)

// storedKeys is the read-only datastore of a site that has its first Kubernetes objects.
type storedKeys struct {
	clientv3.KV
	values map[string][]byte
}

func (s storedKeys) Get(_ context.Context, key string, _ ...clientv3.OpOption) (*clientv3.GetResponse, error) {
	value, found := s.values[key]
	if !found && key != "/registry/namespaces/kube-system" {
		return &clientv3.GetResponse{}, nil
	}
	return &clientv3.GetResponse{Kvs: []*mvccpb.KeyValue{{Value: value}}}, nil
}

func TestStoredDefaultMode(t *testing.T) {
	for name, quick := range map[string]bool{"806ea0a9/shop.tar.zst": false, "4ed177bf/shop.tar.zst": true} {
		m := &Mode{KV: storedKeys{values: releasedtest.Open(t, name).Values("/atoll/")}, Prefix: "/registry"}
		if err := m.loadDefault(t.Context()); err != nil || m.quickByDefault.Load() != quick {
			t.Errorf("%s: quick is %t, %v", name, m.quickByDefault.Load(), err)
		}
	}
}
