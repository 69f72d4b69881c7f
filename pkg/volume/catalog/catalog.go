// Package catalog keeps the records of a site's replicated volumes in its datastore.
//
// The keys are beside Kubernetes' objects and not among them, so no role of the API can read or change one:
//
//	/atoll/volumes/entries/<volume ID>   an Entry
//	/atoll/volumes/deleted/<record ID>   a Tombstone
//
// Every change is a compare-and-swap. A watch keeps a cache, which also serves a node that has lost quorum.
package catalog

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/atollhq/atoll/internal/contract/volume/api"
	"github.com/atollhq/atoll/internal/loop"
	"github.com/atollhq/atoll/internal/retry"
	"github.com/atollhq/atoll/internal/versioned"
	"github.com/atollhq/atoll/pkg/volume/record"
)

const (
	prefix          = "/atoll/volumes/"
	entryPrefix     = prefix + "entries/"
	tombstonePrefix = prefix + "deleted/"

	format versioned.Format = 1
	// tiedFormat is for entries with TiedTo alone. Releases before 0.4 would drop that field and make further copies.
	tiedFormat versioned.Format = 2
)

// Entry is one volume.
type Entry struct {
	ID string `json:"id"`
	// Record.ID names the copies. It is ID and a random suffix, so that a volume which is reset, or created again under
	// its old name, never meets the copies of its predecessor.
	Record  record.Record `json:"record"`
	Created time.Time     `json:"created"`

	Snapshot bool        `json:"snapshot,omitempty"`
	Source   *api.Source `json:"source,omitempty"`
	Filled   time.Time   `json:"filled,omitzero"`
	// Mounted is set from before the owner mounts the volume until after it has unmounted it.
	Mounted bool `json:"mounted,omitempty"`
	// Provisional is set until a PersistentVolume names the volume.
	Provisional bool `json:"provisional,omitempty"`
	// Repair asks for a full file system check, with every fix accepted, before the next mount.
	Repair bool `json:"repair,omitempty"`
	// TiedTo names the server with the only copy of a volume whose class has copies: "1".
	TiedTo string `json:"tiedTo,omitempty"`
	// Automatic is described at api.Spec. Release 0.6 drops it, and the volume then keeps its size and its tie.
	Automatic bool `json:"automatic,omitempty"`
}

// Filling reports whether the volume waits for its first content.
func (e Entry) Filling() bool { return e.Source != nil && e.Filled.IsZero() }

// VolumeID returns the part of a record's ID that is the volume's.
func VolumeID(recordID string) string { return recordID[:max(0, strings.LastIndexByte(recordID, '.'))] }

// Tombstone tells nodes to delete their copies of a volume. A missing Entry never does, because a restore of the
// datastore makes entries vanish.
type Tombstone struct {
	RecordID string    `json:"recordID"`
	Nodes    []string  `json:"nodes"` // those that have not done so yet
	Deleted  time.Time `json:"deleted"`
}

// View is the catalog at one revision. Its slices are sorted by ID and must not be changed.
type View struct {
	Entries    []Entry
	Tombstones []Tombstone
	// Unreadable are the errors of keys that do not decode. Such keys are left as they are.
	Unreadable []error
}

// Find returns the entry with this volume ID.
func (v View) Find(id string) (Entry, bool) {
	i, ok := slices.BinarySearchFunc(v.Entries, id, func(e Entry, id string) int { return strings.Compare(e.ID, id) })
	if !ok {
		return Entry{}, false
	}
	return v.Entries[i], true
}

// Catalog reads and changes the entries. Nothing is cached before Run.
type Catalog struct {
	client  *clientv3.Client
	confirm func(context.Context) error
	changed func()

	mu       sync.Mutex
	view     View
	revision int64         // of view; 0 before the first load
	moved    chan struct{} // closed when revision rises
}

// New returns a catalog. confirm must succeed only once the local datastore has everything that was committed before
// the call: without quorum, the datastore answers even linearizable reads from its own state. changed must not block.
func New(client *clientv3.Client, confirm func(context.Context) error, changed func()) *Catalog {
	return &Catalog{client: client, confirm: confirm, changed: changed, moved: make(chan struct{})}
}

// Run keeps the cache until ctx ends.
func (c *Catalog) Run(ctx context.Context) {
	for {
		c.follow(ctx)
		if !retry.Sleep(ctx, time.Second) {
			return
		}
	}
}

// follow loads all keys and applies changes until the watch breaks.
func (c *Catalog) follow(ctx context.Context) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	got, err := c.client.Get(ctx, prefix, clientv3.WithPrefix(), clientv3.WithSerializable())
	if err != nil {
		return // the datastore reports its own problems
	}
	values := map[string][]byte{}
	for _, kv := range got.Kvs {
		values[string(kv.Key)] = kv.Value
	}
	c.publish(values, got.Header.Revision)
	for batch := range c.client.Watch(ctx, prefix, clientv3.WithPrefix(), clientv3.WithRev(got.Header.Revision+1)) {
		if batch.Err() != nil {
			return
		}
		for _, event := range batch.Events {
			if event.Type == clientv3.EventTypeDelete {
				delete(values, string(event.Kv.Key))
			} else {
				values[string(event.Kv.Key)] = event.Kv.Value
			}
		}
		if n := len(batch.Events); n > 0 {
			c.publish(values, batch.Events[n-1].Kv.ModRevision)
		}
	}
}

func (c *Catalog) publish(values map[string][]byte, revision int64) {
	var view View
	for _, key := range slices.Sorted(maps.Keys(values)) {
		var err error
		switch {
		case strings.HasPrefix(key, entryPrefix):
			var e Entry
			if e, err = decodeEntry(key, values[key]); err == nil {
				view.Entries = append(view.Entries, e)
			}
		case strings.HasPrefix(key, tombstonePrefix):
			var t Tombstone
			if err = decode(key, values[key], &t); err == nil {
				view.Tombstones = append(view.Tombstones, t)
			}
		}
		if err != nil {
			view.Unreadable = append(view.Unreadable, err)
		}
	}
	c.mu.Lock()
	c.view, c.revision = view, max(revision, 1)
	close(c.moved)
	c.moved = make(chan struct{})
	c.mu.Unlock()
	c.changed()
}

func decode(key string, value []byte, into any) error {
	if err := tiedFormat.Check("key "+key+" of the datastore", value); err != nil {
		return err
	}
	if err := json.Unmarshal(value, into); err != nil {
		return fmt.Errorf("key %s of the datastore: %w", key, err)
	}
	return nil
}

func decodeEntry(key string, value []byte) (e Entry, err error) {
	if err := decode(key, value, &e); err != nil {
		return e, err
	}
	if err := e.validate(); err != nil {
		return e, fmt.Errorf("key %s of the datastore: %w", key, err)
	}
	if key != entryPrefix+e.ID {
		return e, fmt.Errorf("key %s of the datastore holds volume %s", key, e.ID)
	}
	return e, nil
}

func (e Entry) validate() error {
	if VolumeID(e.Record.ID) != e.ID {
		return fmt.Errorf("volume %q has the record %q", e.ID, e.Record.ID)
	}
	return errors.Join(api.CheckID(e.ID), api.CheckID(strings.TrimPrefix(e.Record.ID, e.ID+".")), e.Record.Validate())
}

// Cached returns the cache, which is empty before the first load.
func (c *Catalog) Cached() View {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.view
}

// View returns the cache once it is loaded. It includes every change that this catalog has made.
func (c *Catalog) View(ctx context.Context) (View, error) { return c.await(ctx, 1) }

func (c *Catalog) await(ctx context.Context, revision int64) (View, error) {
	for {
		c.mu.Lock()
		view, reached, moved := c.view, c.revision >= revision, c.moved
		c.mu.Unlock()
		if reached {
			return view, nil
		}
		if !loop.Wait(ctx, moved) {
			return View{}, fmt.Errorf("read the volumes from the datastore: %w", ctx.Err())
		}
	}
}
