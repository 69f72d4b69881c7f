package objects

import (
	"context"
	"fmt"
	"path"
	"strconv"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"k8s.io/apimachinery/pkg/runtime/schema"
)

// KeyPrefix begins the datastore keys of the hub's objects.
const KeyPrefix = "/hub"

// Versions returns the resource version of each object of a cluster-scoped custom resource, by name. It asks the
// datastore, because the API server encodes all managed fields even for a list of metadata.
func Versions(ctx context.Context, socket string, resource schema.GroupVersionResource) (map[string]string, error) {
	ctx, cancel := context.WithTimeout(ctx, time.Minute) // as for a request to the API
	defer cancel()
	datastore, err := clientv3.New(clientv3.Config{Endpoints: []string{"unix://" + socket}, Context: ctx, Logger: zap.NewNop()})
	if err != nil {
		return nil, fmt.Errorf("connect to the datastore: %w", err)
	}
	defer func() { _ = datastore.Close() }()
	prefix := path.Join(KeyPrefix, resource.Group, resource.Resource) + "/"
	keys, err := datastore.Get(ctx, prefix, clientv3.WithPrefix(), clientv3.WithKeysOnly())
	if err != nil {
		return nil, fmt.Errorf("list the versions of %s: %w", resource.Resource, err)
	}
	versions := make(map[string]string, len(keys.Kvs))
	for _, kv := range keys.Kvs {
		versions[string(kv.Key[len(prefix):])] = strconv.FormatInt(kv.ModRevision, 10)
	}
	return versions, nil
}
