package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/kubernetes"
)

const (
	valueBytes = 1024
	pods       = "/registry/pods/"
	listLimit  = 500
)

// value makes bytes that do not compress, as Kubernetes' protobuf hardly does.
func value(size int) []byte {
	v := make([]byte, size)
	for i := range v {
		v[i] = byte(rand.Uint32())
	}
	return v
}

func podKey(n int) string { return fmt.Sprintf("%sdefault/pod-%07d", pods, n) }

// create puts a key that is not there, as the API server does.
func create(ctx context.Context, c *kubernetes.Client, key string, v []byte) (int64, error) {
	resp, err := c.OptimisticPut(ctx, key, v, 0, kubernetes.PutOptions{})
	if err != nil {
		return 0, err
	}
	if !resp.Succeeded {
		return 0, fmt.Errorf("create %s: it is there already", key)
	}
	return resp.Revision, nil
}

// fill creates numbered pods until there are so many, and records it as the row name if that is not empty.
func (b *bench) fill(ctx context.Context, name string, from, to int) error {
	workers := 64
	if name == "" && b.subject.Grouped() {
		workers = 256 // sooner done
	}
	v := value(valueBytes)
	turns := (to - from + workers - 1) / workers
	do := func(ctx context.Context, c *kubernetes.Client, worker, turn int) error {
		_, err := create(ctx, c, podKey(from+turn*workers+worker), v)
		return err
	}
	if name == "" {
		_, _, err := b.timed(ctx, workers, turns, 0, do)
		return err
	}
	return b.row(ctx, name, workers, turns, do)
}

// updater gives each worker a key of its own and knows its revision.
type updater struct {
	prefix  string
	v       []byte
	revs    []int64
	refused atomic.Int64
}

// do updates. A refusal by a conflict that is none (kine answers so when SQLite was busy) is tried again, as clients do, and counted.
func (u *updater) do(ctx context.Context, c *kubernetes.Client, worker, turn int) error {
	key := fmt.Sprintf("%s%04d", u.prefix, worker)
	for {
		resp, err := c.OptimisticPut(ctx, key, u.v, u.revs[worker], kubernetes.PutOptions{GetOnFailure: true})
		if err != nil {
			return err
		}
		if resp.Succeeded {
			u.revs[worker] = resp.Revision
			return nil
		}
		if found := resp.KV; found != nil && found.ModRevision != u.revs[worker] || found == nil && u.revs[worker] != 0 {
			return fmt.Errorf("turn %d: %s, which nobody else writes, is not at revision %d: %v", turn, key, u.revs[worker], found)
		}
		u.refused.Add(1)
	}
}

func (b *bench) update(ctx context.Context, name string, workers int) error {
	u := updater{prefix: fmt.Sprintf("/registry/leases/%d-", workers), v: value(valueBytes), revs: make([]int64, workers)}
	err := b.row(ctx, name, workers, 0, u.do)
	if refused := u.refused.Load(); refused > 0 {
		b.record(name, "refused without a conflict", lower, float64(refused))
	}
	return err
}

// load holds the rows about requests.
func (b *bench) load(ctx context.Context) error {
	steps := []func() error{
		func() error { return b.fill(ctx, "create, 64 clients", 0, b.keys) },
		func() error { return b.update(ctx, "update, one client", 1) },
		func() error { return b.update(ctx, "update, 16 clients", 16) },
		func() error { return b.update(ctx, "update, 64 clients", 64) },
		func() error { return b.update(ctx, "update, 256 clients", 256) },
		func() error { return b.row(ctx, "get, one client", 1, 0, b.get) },
		func() error { return b.row(ctx, "get, 16 clients", 16, 0, b.get) },
		func() error {
			return b.row(ctx, fmt.Sprintf("list of 500 in %d keys, one client", b.keys), 1, 0, b.list)
		},
		func() error {
			return b.row(ctx, fmt.Sprintf("list of 500 in %d keys, 4 clients", b.keys), 4, 0, b.list)
		},
		func() error { return b.mixed(ctx) },
		func() error { return b.watch(ctx) },
		func() error { return b.progress(ctx) },
	}
	for _, step := range steps {
		if err := step(); err != nil {
			return err
		}
	}
	return nil
}

// get reads one key, linearizable.
func (b *bench) get(ctx context.Context, c *kubernetes.Client, _, _ int) error {
	resp, err := c.Get(ctx, podKey(rand.IntN(b.keys)), kubernetes.GetOptions{})
	if err == nil && resp.KV == nil {
		return errors.New("a key that was created is not there")
	}
	return err
}

func (b *bench) list(ctx context.Context, c *kubernetes.Client, _, _ int) error {
	from := rand.IntN(b.keys - listLimit)
	resp, err := c.List(ctx, pods, kubernetes.ListOptions{Limit: listLimit, Continue: podKey(from)})
	if err == nil && len(resp.Kvs) != listLimit {
		return fmt.Errorf("a list of %d keys has %d", listLimit, len(resp.Kvs))
	}
	return err
}

// mixed is what API servers do in a busy minute: mostly updates of leases and states, with creates, deletes, reads and pages of lists.
func (b *bench) mixed(ctx context.Context) error {
	const workers = 32
	v := value(valueBytes)
	own := updater{prefix: "/registry/mixed/lease-", v: v, revs: make([]int64, workers)}
	made := make([]int64, workers) // revision of the worker's own pod, 0 while there is none
	return b.row(ctx, "mixed, 32 clients", workers, 0, func(ctx context.Context, c *kubernetes.Client, worker, turn int) error {
		switch chance := rand.IntN(100); {
		case chance < 50:
			return own.do(ctx, c, worker, turn)
		case chance < 70:
			key := fmt.Sprintf("/registry/mixed/pod-%04d", worker)
			if made[worker] == 0 {
				rev, err := create(ctx, c, key, v)
				made[worker] = rev
				return err
			}
			resp, err := c.OptimisticDelete(ctx, key, made[worker], kubernetes.DeleteOptions{GetOnFailure: true})
			if err == nil && !resp.Succeeded {
				err = errors.New("delete of an own key found another revision")
			}
			made[worker] = 0
			return err
		case chance < 95:
			return b.get(ctx, c, worker, turn)
		default:
			return b.list(ctx, c, worker, turn)
		}
	})
}

// watch measures from the call of a write to its event, on every member.
func (b *bench) watch(ctx context.Context) error {
	const name, prefix = "watch: write to event, on all members", "/registry/watched/"
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	all, err := b.dial(1)
	if err != nil {
		return err
	}
	defer func() { _ = all.close() }()
	writes := int(b.settings.row/(10*time.Millisecond)) + 1
	sent := make([]atomic.Int64, writes)
	var got []time.Duration
	var mu sync.Mutex
	var wg sync.WaitGroup
	for _, c := range all {
		events := c.Client.Watch(clientv3.WithRequireLeader(ctx), prefix, clientv3.WithPrefix(), clientv3.WithPrevKV(), clientv3.WithCreatedNotify())
		if first := <-events; first.Err() != nil {
			return first.Err()
		}
		wg.Go(func() {
			for left := writes; left > 0; {
				resp, open := <-events
				now := time.Now().UnixNano()
				if !open || resp.Err() != nil {
					return
				}
				left -= len(resp.Events)
				mu.Lock()
				for _, e := range resp.Events {
					var n int
					if _, err := fmt.Sscanf(string(e.Kv.Key), prefix+"%d", &n); err == nil {
						got = append(got, time.Duration(now-sent[n].Load()))
					}
				}
				mu.Unlock()
			}
		})
	}
	v := value(valueBytes)
	tick := time.NewTicker(10 * time.Millisecond)
	defer tick.Stop()
	for n := range writes {
		<-tick.C
		sent[n].Store(time.Now().UnixNano())
		if _, err := create(ctx, all[n%len(all)], fmt.Sprintf("%s%d", prefix, n), v); err != nil {
			return err
		}
	}
	late := time.AfterFunc(10*time.Second, cancel)
	wg.Wait()
	late.Stop()
	if len(got) != writes*len(all) {
		return fmt.Errorf("%s: %d events of %d writes on %d members", name, len(got), writes, len(all))
	}
	b.recordLatencies(name, sorted(got))
	return nil
}

// progress measures RequestProgress, on which every consistent list from an API server's cache waits.
func (b *bench) progress(ctx context.Context) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	all, err := b.dial(1)
	if err != nil {
		return err
	}
	defer func() { _ = all.close() }()
	var got []time.Duration
	v := value(valueBytes)
	for i, c := range all {
		events := c.Client.Watch(ctx, "/registry/nothing/", clientv3.WithPrefix(), clientv3.WithCreatedNotify())
		if first := <-events; first.Err() != nil {
			return first.Err()
		}
		// By time: kine takes a second for each.
		for n, began := 0, time.Now(); time.Since(began) < b.settings.row/time.Duration(len(all)); n++ {
			rev, err := create(ctx, c, fmt.Sprintf("/registry/progress/%d-%d", i, n), v)
			if err != nil {
				return err
			}
			start := time.Now()
			for seen := int64(0); seen < rev; {
				if err := c.RequestProgress(ctx); err != nil {
					return err
				}
				select {
				case resp, open := <-events:
					if !open || resp.Err() != nil {
						return fmt.Errorf("progress: the watch ended: %w", resp.Err())
					}
					seen = resp.Header.Revision
				case <-time.After(10 * time.Second):
					return errors.New("progress: no answer within 10 s")
				}
			}
			got = append(got, time.Since(start))
		}
	}
	b.recordLatencies("watch progress on request after a write", sorted(got))
	return nil
}
