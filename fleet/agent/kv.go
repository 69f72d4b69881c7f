package agent

import (
	"context"
	"fmt"
	"strings"

	clientv3 "go.etcd.io/etcd/client/v3"
)

// NewKV keeps the agent's values in a datastore, below a prefix.
func NewKV(client *clientv3.Client, prefix string) KV {
	return etcdKV{client, strings.TrimSuffix(prefix, "/") + "/"}
}

// ClusterID returns a Config.Datastore for a site's datastore.
func ClusterID(client *clientv3.Client) func(context.Context) (uint64, error) {
	return func(ctx context.Context) (uint64, error) {
		answer, err := client.Get(ctx, "/", clientv3.WithCountOnly()) // every answer has the ID
		if err != nil {
			return 0, fmt.Errorf("read the datastore's cluster ID: %w", err)
		}
		return answer.Header.GetClusterId(), nil
	}
}

type etcdKV struct {
	client *clientv3.Client
	prefix string
}

// Get implements KV.
func (k etcdKV) Get(ctx context.Context, key string) ([]byte, int64, error) {
	answer, err := k.client.Get(ctx, k.prefix+key)
	if err != nil {
		return nil, 0, fmt.Errorf("read %s from the datastore: %w", key, err)
	}
	if len(answer.Kvs) == 0 {
		return nil, 0, nil
	}
	return answer.Kvs[0].Value, answer.Kvs[0].ModRevision, nil
}

// Put implements KV.
func (k etcdKV) Put(ctx context.Context, key string, value []byte, revision int64) (bool, error) {
	put := clientv3.OpPut(k.prefix+key, string(value))
	if revision < 0 {
		if _, err := k.client.Do(ctx, put); err != nil {
			return false, fmt.Errorf("write %s to the datastore: %w", key, err)
		}
		return true, nil
	}
	answer, err := k.client.Txn(ctx).If(clientv3.Compare(clientv3.ModRevision(k.prefix+key), "=", revision)).Then(put).Commit()
	if err != nil {
		return false, fmt.Errorf("write %s to the datastore: %w", key, err)
	}
	return answer.Succeeded, nil
}

// Delete implements KV.
func (k etcdKV) Delete(ctx context.Context, key string) error {
	if _, err := k.client.Delete(ctx, k.prefix+key); err != nil {
		return fmt.Errorf("remove %s from the datastore: %w", key, err)
	}
	return nil
}

// List implements KV.
func (k etcdKV) List(ctx context.Context, prefix string) ([]string, error) {
	answer, err := k.client.Get(ctx, k.prefix+prefix, clientv3.WithPrefix(), clientv3.WithKeysOnly())
	if err != nil {
		return nil, fmt.Errorf("list %s in the datastore: %w", prefix, err)
	}
	var out []string
	for _, kv := range answer.Kvs {
		out = append(out, strings.TrimPrefix(string(kv.Key), k.prefix))
	}
	return out, nil
}

// Value is one key of a KV; it is what enrol.Keeper shares the identity of a site by.
type Value struct {
	KV  KV
	Key string
}

// Get implements enrol.Shared.
func (v Value) Get(ctx context.Context) ([]byte, int64, error) { return v.KV.Get(ctx, v.Key) }

// Put implements enrol.Shared.
func (v Value) Put(ctx context.Context, value []byte, revision int64) (bool, error) {
	return v.KV.Put(ctx, v.Key, value, revision)
}
