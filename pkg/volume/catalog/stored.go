package catalog

import (
	"context"

	clientv3 "go.etcd.io/etcd/client/v3"
)

// Stored returns the entries that the local datastore has now, also without quorum. The cache may be behind them.
// Entries that do not decode are left out; View reports those.
func (c *Catalog) Stored(ctx context.Context) (entries []Entry, err error) {
	got, err := c.client.Get(ctx, entryPrefix, clientv3.WithPrefix(), clientv3.WithSerializable())
	if err != nil {
		return nil, unavailable(err)
	}
	for _, kv := range got.Kvs {
		if e, err := decodeEntry(string(kv.Key), kv.Value); err == nil {
			entries = append(entries, e)
		}
	}
	return entries, nil
}
