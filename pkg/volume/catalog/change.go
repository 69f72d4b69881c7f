package catalog

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/atollhq/atoll/internal/contract/volume/api"
	"github.com/atollhq/atoll/internal/remedy"
)

// requestTimeout outlasts an election. Callers retry, so that a lost quorum shows as an error and not as a hang.
const requestTimeout = 8 * time.Second

// ErrUnavailable means that the datastore did not answer. A change may have been made all the same.
var ErrUnavailable = errors.New("the datastore is unavailable")

func unavailable(err error) error {
	return remedy.Wrap(fmt.Errorf("%w: %w", ErrUnavailable, err), "run `atoll status` on a server: a majority of the servers must be running")
}

// edit reads a key linearizably and commits the operations that change returns, unless the key has changed meanwhile;
// then it begins again. value is nil for a missing key.
func (c *Catalog) edit(ctx context.Context, key string, change func(value []byte) ([]clientv3.Op, error)) error {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	for {
		if err := c.confirm(ctx); err != nil {
			return unavailable(err)
		}
		got, err := c.client.Get(ctx, key, clientv3.WithSerializable())
		if err != nil {
			return unavailable(err)
		}
		var value []byte
		var revision int64
		if len(got.Kvs) > 0 {
			value, revision = append([]byte{}, got.Kvs[0].Value...), got.Kvs[0].ModRevision
		}
		// Callers go on to read the cache, which must not be behind what they have seen here.
		if _, err := c.await(ctx, revision); err != nil {
			return unavailable(err)
		}
		ops, err := change(value)
		if err != nil || len(ops) == 0 {
			return err
		}
		done, err := c.client.Txn(ctx).If(clientv3.Compare(clientv3.ModRevision(key), "=", revision)).Then(ops...).Commit()
		if err != nil {
			return unavailable(err)
		}
		if done.Succeeded {
			_, _ = c.await(ctx, done.Header.Revision) // the change is made, whether or not the cache follows in time
			return nil
		}
	}
}

func marshal(value any) ([]byte, error) {
	if e, ok := value.(Entry); ok && e.TiedTo != "" {
		return tiedFormat.Marshal(e)
	}
	return format.Marshal(value)
}

func put(key string, value any) ([]clientv3.Op, error) {
	data, err := marshal(value)
	return []clientv3.Op{clientv3.OpPut(key, string(data))}, err
}

func notFound(id string) error {
	return api.Errorf(api.ErrNotFound, "volume %.140s does not exist", id)
}

// Read returns an entry as a majority has it. Errors: api.ErrNotFound, ErrUnavailable.
func (c *Catalog) Read(ctx context.Context, id string) (Entry, error) {
	return c.Update(ctx, id, func(*Entry) error { return nil })
}

// Create stores e unless its ID is taken, and returns the stored entry.
func (c *Catalog) Create(ctx context.Context, e Entry) (stored Entry, err error) {
	if err := e.validate(); err != nil {
		return stored, err
	}
	key := entryPrefix + e.ID
	err = c.edit(ctx, key, func(value []byte) (ops []clientv3.Op, err error) {
		if value != nil {
			stored, err = decodeEntry(key, value)
			return nil, err
		}
		stored = e
		return put(key, e)
	})
	return stored, err
}

// Update applies change to the newest state of an entry, perhaps several times, and writes only what differs. With an
// error of change it returns the entry as stored. Errors: api.ErrNotFound, ErrUnavailable.
func (c *Catalog) Update(ctx context.Context, id string, change func(*Entry) error) (stored Entry, err error) {
	key := entryPrefix + id
	err = c.edit(ctx, key, func(value []byte) (ops []clientv3.Op, err error) {
		if value == nil {
			return nil, notFound(id)
		}
		if stored, err = decodeEntry(key, value); err != nil {
			return nil, err
		}
		before, err := marshal(stored)
		if err != nil {
			return nil, err
		}
		next := stored
		if err := change(&next); err != nil {
			return nil, err
		}
		if err := next.validate(); err != nil {
			return nil, err
		}
		stored = next
		if ops, err = put(key, next); err != nil || bytes.Equal(before, ops[0].ValueBytes()) {
			return nil, err
		}
		return ops, nil
	})
	return stored, err
}

// Delete replaces an entry with a tombstone, if allow agrees. The tombstone is for the placed nodes and for servers,
// which may have a copy from earlier. A missing entry is no error.
func (c *Catalog) Delete(ctx context.Context, id string, servers []string, allow func(Entry) error) error {
	key := entryPrefix + id
	return c.edit(ctx, key, func(value []byte) ([]clientv3.Op, error) {
		if value == nil {
			return nil, nil
		}
		e, err := decodeEntry(key, value)
		if err == nil {
			err = allow(e)
		}
		if err != nil {
			return nil, err
		}
		nodes := slices.Compact(slices.Sorted(slices.Values(slices.Concat(e.Record.Nodes, servers))))
		ops, err := put(tombstonePrefix+e.Record.ID, Tombstone{RecordID: e.Record.ID, Nodes: nodes, Deleted: time.Now().UTC()})
		return append(ops, clientv3.OpDelete(key)), err
	})
}

// Bury tells nodes to delete copies that belong to no entry. The caller has checked that.
func (c *Catalog) Bury(ctx context.Context, recordID string, nodes []string) error {
	key := tombstonePrefix + recordID
	return c.edit(ctx, key, func([]byte) ([]clientv3.Op, error) {
		return put(key, Tombstone{RecordID: recordID, Nodes: nodes, Deleted: time.Now().UTC()})
	})
}

// Acknowledge takes nodes off a tombstone, which ends with the last of them.
func (c *Catalog) Acknowledge(ctx context.Context, recordID string, nodes ...string) error {
	key := tombstonePrefix + recordID
	return c.edit(ctx, key, func(value []byte) ([]clientv3.Op, error) {
		if value == nil {
			return nil, nil
		}
		var t Tombstone
		if err := decode(key, value, &t); err != nil {
			return nil, err
		}
		if t.Nodes = slices.DeleteFunc(t.Nodes, func(node string) bool { return slices.Contains(nodes, node) }); len(t.Nodes) == 0 {
			return []clientv3.Op{clientv3.OpDelete(key)}, nil
		}
		return put(key, t)
	})
}
