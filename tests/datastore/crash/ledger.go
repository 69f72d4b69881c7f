// Package crash writes to a datastore, remembers what was acknowledged, and looks for it after members were killed and disks lost power.
package crash

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/atollhq/atoll/tests/datastore/cluster"
)

// Ledger knows of every key what the store may hold.
type Ledger struct {
	// Pause is how long each writer waits between two writes.
	Pause time.Duration

	mu   sync.Mutex
	keys map[string]entry
	last int // number of the newest key
}

// entry is one key. Each key belongs to one writer, which leaves it alone for ever after a write whose outcome it was not told: that one
// may still happen, also later.
type entry struct {
	acked   string // "" is no key
	unknown string
	doubt   bool // unknown may have happened
}

// NewLedger returns an empty one.
func NewLedger() *Ledger { return &Ledger{keys: map[string]entry{}} }

// Acknowledged is the number of keys with an acknowledged write.
func (l *Ledger) Acknowledged() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return len(l.keys)
}

const (
	writers = 8
	// keysEach is how many keys a writer goes round in.
	keysEach   = 40
	writeLimit = 2 * time.Second
)

// Write keeps writers busy through all members until ctx ends. Values have up to size bytes.
func (l *Ledger) Write(ctx context.Context, members []*cluster.Member, size int) error {
	var wg sync.WaitGroup
	errs := make([]error, writers)
	for w := range writers {
		wg.Go(func() {
			client, err := members[w%len(members)].Client()
			if err != nil {
				errs[w] = err
				return
			}
			defer client.Close()
			l.write(ctx, client, size)
		})
	}
	wg.Wait()
	return errors.Join(errs...)
}

func (l *Ledger) write(ctx context.Context, client *clientv3.Client, size int) {
	keys := make([]string, keysEach)
	for i := range keys {
		keys[i] = l.newKey()
	}
	for turn := 0; ctx.Err() == nil; turn++ {
		i := turn % keysEach
		value := ""
		if rand.IntN(10) > 0 { // the others are deletes
			value = fmt.Sprintf("%d %s", turn, strings.Repeat("x", rand.IntN(size)))
		}
		try, cancel := context.WithTimeout(ctx, writeLimit)
		var err error
		if value == "" {
			_, err = client.Delete(try, keys[i])
		} else {
			_, err = client.Put(try, keys[i], value)
		}
		cancel()
		l.note(keys[i], value, err == nil)
		if err != nil {
			keys[i] = l.newKey()
		}
		time.Sleep(l.Pause)
	}
}

func (l *Ledger) newKey() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.last++
	return fmt.Sprintf("/ledger/%08d", l.last)
}

func (l *Ledger) note(key, value string, acked bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	e := l.keys[key]
	if acked {
		e.acked = value
	} else {
		e.unknown, e.doubt = value, true
	}
	l.keys[key] = e
}

// Check reads everything through one member, linearizable or as it has it itself, and returns what should not be.
func (l *Ledger) Check(ctx context.Context, m *cluster.Member, serializable bool) error {
	client, err := m.Client()
	if err != nil {
		return err
	}
	defer client.Close()
	found, err := readAll(ctx, client, serializable)
	if err != nil {
		return fmt.Errorf("read through %s: %w", m.Name, err)
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	var wrong []string
	for key, e := range l.keys {
		got := found[key]
		if got != e.acked && (!e.doubt || got != e.unknown) {
			wrong = append(wrong, fmt.Sprintf("%s: %s, acknowledged was %s (in doubt %v: %s)", key, short(got), short(e.acked), e.doubt, short(e.unknown)))
		}
	}
	for key, value := range found {
		if _, known := l.keys[key]; !known {
			wrong = append(wrong, fmt.Sprintf("%s: %s, which nobody wrote", key, short(value)))
		}
	}
	if len(wrong) == 0 {
		return nil
	}
	return fmt.Errorf("through %s (serializable %v) %d of %d keys are wrong, such as: %s", m.Name, serializable, len(wrong), len(l.keys), strings.Join(wrong[:min(5, len(wrong))], "; "))
}

// short is the part of a value that tells it from others.
func short(value string) string {
	number, rest, _ := strings.Cut(value, " ")
	if value == "" {
		return "no key"
	}
	return fmt.Sprintf("write %s of %d bytes", number, len(rest))
}

func readAll(ctx context.Context, client *clientv3.Client, serializable bool) (map[string]string, error) {
	const page = 500
	found := map[string]string{}
	from, end := "/ledger/", clientv3.GetPrefixRangeEnd("/ledger/")
	var revision int64
	for {
		opts := []clientv3.OpOption{clientv3.WithRange(end), clientv3.WithLimit(page), clientv3.WithRev(revision)}
		if serializable {
			opts = append(opts, clientv3.WithSerializable())
		}
		resp, err := client.Get(ctx, from, opts...)
		if err != nil {
			return nil, err
		}
		revision = resp.Header.Revision
		for _, kv := range resp.Kvs {
			found[string(kv.Key)] = string(kv.Value)
			from = string(kv.Key) + "\x00"
		}
		if !resp.More {
			return found, nil
		}
	}
}

// EqualHashes asks every member for the hash of its state at one revision, which nobody writes past, and compares.
func EqualHashes(ctx context.Context, members []*cluster.Member) error {
	type hash struct {
		Hash     uint32
		Compact  int64
		Revision int64
	}
	hashes := map[string]hash{}
	var revision int64
	for _, m := range members {
		status, err := m.Status(ctx)
		if err != nil {
			return err
		}
		revision = max(revision, status.Header.Revision)
	}
	var all []hash
	for _, m := range members {
		client, err := m.Client()
		if err != nil {
			return err
		}
		// A linearizable read first: the member then has every revision up to here.
		_, err = client.Get(ctx, "x")
		var resp *clientv3.HashKVResponse
		if err == nil {
			resp, err = client.HashKV(ctx, m.URL(), revision)
		}
		if err := errors.Join(err, client.Close()); err != nil {
			return fmt.Errorf("hash of %s at %d: %w", m.Name, revision, err)
		}
		h := hash{resp.Hash, resp.CompactRevision, revision}
		hashes[m.Name] = h
		all = append(all, h)
	}
	for _, h := range all {
		if h != all[0] {
			return fmt.Errorf("members differ: %+v", hashes)
		}
	}
	return nil
}
