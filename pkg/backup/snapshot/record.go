package snapshot

import (
	"context"
	"fmt"
	"strings"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
)

// Where the datastore keeps a Record.
const (
	recordPrefix  = "/atoll/snapshots/"
	deletedPrefix = recordPrefix + "deleted/" // and the name
	keyReadKey    = recordPrefix + "key-read"
)

// deletedFor is how long a server may be off and still learn that a snapshot was deleted.
const deletedFor = 90 * 24 * time.Hour

// Record is what the servers of a site tell each other about snapshots.
type Record struct {
	Deleted []string // names that somebody has deleted: no server keeps them, or gives them back to another
	KeyRead bool     // somebody has read the site's key
}

// ReadRecord returns it as a majority knows it.
func ReadRecord(ctx context.Context, client *clientv3.Client) (r Record, err error) {
	got, err := client.Get(ctx, recordPrefix, clientv3.WithPrefix(), clientv3.WithKeysOnly())
	if err != nil {
		return r, fmt.Errorf("read what other servers say about snapshots: %w", err)
	}
	for _, kv := range got.Kvs {
		if name, ok := strings.CutPrefix(string(kv.Key), deletedPrefix); ok {
			r.Deleted = append(r.Deleted, name)
		}
		r.KeyRead = r.KeyRead || string(kv.Key) == keyReadKey
	}
	return r, nil
}

// NoteDeleted has all servers of the site delete these snapshots: at once, or when they are switched on.
func NoteDeleted(ctx context.Context, client *clientv3.Client, names ...string) error {
	lease, err := client.Grant(ctx, int64(deletedFor.Seconds()))
	for _, name := range names {
		if err == nil {
			_, err = client.Put(ctx, deletedPrefix+name, "", clientv3.WithLease(lease.ID))
		}
	}
	if err != nil {
		return fmt.Errorf("tell the other servers to delete snapshots: %w", err)
	}
	return nil
}

// NoteKeyRead remembers that the owner has the site's key.
func NoteKeyRead(ctx context.Context, client *clientv3.Client) error {
	_, err := client.Put(ctx, keyReadKey, "")
	return err
}
