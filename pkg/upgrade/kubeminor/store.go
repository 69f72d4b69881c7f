package kubeminor

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"path"

	clientv3 "go.etcd.io/etcd/client/v3"
)

const key = "/atoll/kubernetes"

// Store keeps the confirmed minor.
type Store interface {
	// Load returns the confirmed minor. A new site gets that of the binary.
	Load(ctx context.Context, binary Minor) (Minor, error)
	Save(ctx context.Context, m Minor) error
}

// Datastore is the Store of a site with the built-in datastore.
type Datastore struct {
	KV     clientv3.KV
	Prefix string // of the API server's keys
}

// Load implements Store.
func (d Datastore) Load(ctx context.Context, binary Minor) (Minor, error) {
	// The minor never falls, so an ordinary start need not wait for a leader.
	if m, err := d.get(ctx, clientv3.WithSerializable()); err == nil && m >= binary {
		return m, nil
	}
	// A new site writes the key before its first object. Reading in the opposite order never takes it for an old site.
	objects, err := d.KV.Get(ctx, path.Join("/", d.Prefix, "namespaces/kube-system"))
	if err != nil {
		return 0, err
	}
	if m, err := d.get(ctx); err != nil || m != 0 {
		return m, err
	}
	if len(objects.Kvs) > 0 {
		return unrecorded, nil
	}
	if err := d.put(ctx, binary, clientv3.Compare(clientv3.CreateRevision(key), "=", 0)); err != nil {
		return 0, err
	}
	return d.get(ctx)
}

// Save implements Store.
func (d Datastore) Save(ctx context.Context, m Minor) error { return d.put(ctx, m) }

func (d Datastore) put(ctx context.Context, m Minor, conditions ...clientv3.Cmp) error {
	data, err := format.Marshal(record{Minor: m})
	if err == nil {
		_, err = d.KV.Txn(ctx).If(conditions...).Then(clientv3.OpPut(key, string(data))).Commit()
	}
	return err
}

func (d Datastore) get(ctx context.Context, options ...clientv3.OpOption) (Minor, error) {
	found, err := d.KV.Get(ctx, key, options...)
	if err != nil || len(found.Kvs) == 0 {
		return 0, err
	}
	var r record
	if err := cmp.Or(format.Check(key, found.Kvs[0].Value), json.Unmarshal(found.Kvs[0].Value, &r)); err != nil {
		return 0, fmt.Errorf("decode %s: %w", key, err)
	}
	return r.Minor, nil
}

// Load implements Store for a server with an external datastore. Each such server confirms for itself.
func (d Disk) Load(_ context.Context, binary Minor) (Minor, error) {
	r, err := d.read()
	return cmp.Or(r.Minor, binary), err
}

// Save implements Store.
func (d Disk) Save(_ context.Context, m Minor) error { return d.write(record{Minor: m}) }
