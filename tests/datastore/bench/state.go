package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strconv"
	"sync"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/kubernetes"

	"github.com/atollhq/atoll/tests/datastore/cluster"
	"github.com/atollhq/atoll/tests/datastore/disk"
)

// settle is longer than anybody's write-behind.
const settle = 12 * time.Second

func sorted(d []time.Duration) []time.Duration {
	slices.Sort(d)
	return d
}

// memory holds the rows about a store with many keys: memory, start, catch-up of a blank member.
func (b *bench) memory(ctx context.Context) error {
	if err := b.fill(ctx, "", 0, b.manyKeys); err != nil {
		return err
	}
	time.Sleep(settle)
	size := fmt.Sprintf("%d keys of 1 KiB", b.manyKeys)
	var most float64
	for _, m := range b.cluster.Members {
		pss, err := memoryMB(m.PID())
		if err != nil {
			return err
		}
		most = max(most, pss)
	}
	b.record("memory (Pss) with "+size, "MB, highest member", lower, most)
	if err := b.restart(ctx, size); err != nil {
		return err
	}
	if !b.subject.Grouped() {
		return nil
	}
	return b.catchUp(ctx, size)
}

func (b *bench) restart(ctx context.Context, size string) error {
	for _, m := range b.cluster.Members {
		if err := m.Stop(ctx); err != nil {
			return err
		}
	}
	// As after a boot. atoll reads from the disk at any start; the others would find their files in memory.
	for _, d := range b.disks {
		if err := errors.Join(d.Unmount(), d.Mount()); err != nil {
			return err
		}
	}
	began := time.Now()
	for _, m := range b.cluster.Members {
		if err := m.Start(); err != nil {
			return err
		}
	}
	if err := b.cluster.WaitReady(ctx, b.cluster.Members...); err != nil {
		return err
	}
	b.record("start of all members with "+size, "s", lower, time.Since(began).Seconds())
	return nil
}

// catchUp replaces a follower by a blank member and measures until that one serves.
func (b *bench) catchUp(ctx context.Context, size string) error {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Minute)
	defer cancel()
	followers, err := b.cluster.Followers(ctx)
	if err != nil {
		return err
	}
	m, took, err := b.cluster.Replace(ctx, followers[0])
	if err != nil {
		return err
	}
	own, err := m.Client()
	if err != nil {
		return err
	}
	defer own.Close()
	count, err := own.Get(ctx, pods, clientv3.WithPrefix(), clientv3.WithCountOnly(), clientv3.WithSerializable())
	if err != nil {
		return err
	}
	if count.Count < int64(b.manyKeys) {
		return fmt.Errorf("the new member serves with %d of %d keys", count.Count, b.manyKeys)
	}
	b.record("catch-up of a blank member, "+size, "s", lower, took.Seconds())
	return nil
}

// memoryMB is the proportional share of a process, what it would free by ending.
func memoryMB(pid int) (float64, error) {
	data, err := os.ReadFile(fmt.Sprintf("/proc/%d/smaps_rollup", pid))
	if err != nil {
		return 0, err
	}
	for line := range bytes.Lines(data) {
		if fields := bytes.Fields(line); len(fields) > 1 && string(fields[0]) == "Pss:" {
			kb, err := strconv.ParseFloat(string(fields[1]), 64)
			return kb / 1024, err
		}
	}
	return 0, fmt.Errorf("no Pss of process %d", pid)
}

// failover measures from the kill of the leader to the first write that somebody else acknowledges.
func (b *bench) failover(ctx context.Context) error {
	for range b.failovers {
		leader, err := b.cluster.Leader(ctx)
		if err != nil {
			return err
		}
		followers, err := b.cluster.Followers(ctx)
		if err != nil {
			return err
		}
		took, err := nextWrite(ctx, leader, followers)
		if err != nil {
			return err
		}
		b.record("leader killed, to the next write", "s", lower, took.Seconds())
		if err := leader.Start(); err != nil {
			return err
		}
		if err := b.cluster.WaitReady(ctx, leader); err != nil {
			return err
		}
	}
	return nil
}

// nextWrite kills the leader and sends a write to each of the others every 20 ms: one that arrives while nobody leads may be lost.
func nextWrite(ctx context.Context, leader *cluster.Member, others []*cluster.Member) (time.Duration, error) {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	var clients []*clientv3.Client
	for _, m := range others {
		c, err := m.Client()
		if err != nil {
			return 0, err
		}
		defer c.Close()
		if _, err := c.Put(ctx, "warm", "up"); err != nil {
			return 0, err
		}
		clients = append(clients, c)
	}
	if err := leader.Kill(); err != nil {
		return 0, err
	}
	began := time.Now()
	done := make(chan time.Duration, 1)
	var wg sync.WaitGroup
	defer wg.Wait()
	defer cancel()
	tick := time.NewTicker(20 * time.Millisecond)
	defer tick.Stop()
	for {
		select {
		case took := <-done:
			return took, nil
		case <-ctx.Done():
			return 0, fmt.Errorf("no write within a minute of the leader's death: %w", ctx.Err())
		case <-tick.C:
		}
		for _, c := range clients {
			wg.Go(func() {
				if _, err := c.Put(ctx, "failover", "x"); err == nil {
					select {
					case done <- time.Since(began):
					default:
					}
				}
			})
		}
	}
}

// Kubernetes at rest: leases of three nodes, two controllers and three API servers make about 1.9 writes a second.
const (
	atRest        = "at rest, 1.9 writes/s, each member"
	restingWrites = 1.9
	busyWrites    = 5.0
	wearParts     = 5 // of each time, with a figure for each
	leaseKeys     = 12
	leaseBytes    = 600
)

// wear holds the rows about what reaches the disk, per member: 1,200 objects of 3 KB, then updates like those of leases. So many objects are more than atoll
// leaves in SQLite's log: nothing of them is moved into the file while the updates are counted.
func (b *bench) wear(ctx context.Context) error {
	const workers = 16
	v := value(3 << 10)
	if _, _, err := b.timed(ctx, workers, 1200/workers, 0, func(ctx context.Context, c *kubernetes.Client, worker, turn int) error {
		_, err := create(ctx, c, fmt.Sprintf("/registry/objects/%d-%d", worker, turn), v)
		return err
	}); err != nil {
		return err
	}
	time.Sleep(settle)
	u := updater{prefix: "/registry/leases/", v: value(leaseBytes), revs: make([]int64, leaseKeys)}
	// What the objects left to be written later is not counted.
	if _, err := b.countWear(ctx, &u, busyWrites, b.rest/10, false); err != nil {
		return err
	}
	for range wearParts {
		busy, err := b.countWear(ctx, &u, busyWrites, 2*b.rest/5/wearParts, false)
		if err != nil {
			return err
		}
		b.record("600-byte update at 5 a second, each member", "KB written", lower, busy.bytes/busyWrites/1000)
		b.record("600-byte update at 5 a second, each member", "flushes", lower, busy.flushes/busyWrites)
	}
	for range wearParts {
		rest, err := b.countWear(ctx, &u, restingWrites, b.rest/wearParts, true)
		if err != nil {
			return err
		}
		b.record(atRest, "GB a day", lower, rest.bytes*86400/1e9)
		b.record(atRest, "flushes a second", lower, rest.flushes)
		b.record(atRest, "% of a core", lower, rest.cores*100)
	}
	return nil
}

// wear is what each member uses in a second.
type wear struct{ cores, bytes, flushes float64 }

// countWear writes at a rate for a while. With compact the store is compacted in the middle of it, to where it was at the beginning, as API servers do it
// every five minutes.
func (b *bench) countWear(ctx context.Context, u *updater, rate float64, long time.Duration, compact bool) (w wear, err error) {
	all, err := b.dial(1)
	if err != nil {
		return w, err
	}
	defer func() { err = errors.Join(err, all.close()) }()
	before, err := b.counts()
	if err != nil {
		return w, err
	}
	began := time.Now()
	tick := time.NewTicker(time.Duration(float64(time.Second) / rate))
	defer tick.Stop()
	to := slices.Max(u.revs)
	for turn := 0; time.Since(began) < long; turn++ {
		select {
		case <-tick.C:
		case <-ctx.Done():
			return w, ctx.Err()
		}
		if compact && time.Since(began) > long/2 {
			if _, err := all[0].Compact(ctx, to); err != nil {
				return w, fmt.Errorf("compact to %d: %w", to, err)
			}
			compact = false
		}
		if err := u.do(ctx, all[turn%len(all)], turn%leaseKeys, turn); err != nil {
			return w, err
		}
	}
	after, err := b.counts()
	if err != nil {
		return w, err
	}
	each := time.Since(began).Seconds() * float64(len(b.disks))
	d := after.disk.Sub(before.disk)
	return wear{(after.cpu - before.cpu).Seconds() / each, float64(d.WrittenBytes) / each, float64(d.Flushes) / each}, nil
}

// usage is a sum over all members.
type usage struct {
	disk disk.Count
	cpu  time.Duration
}

func (b *bench) counts() (usage, error) {
	var sum usage
	for _, d := range b.disks {
		c, err := d.Count()
		if err != nil {
			return sum, err
		}
		sum.disk.WrittenBytes += c.WrittenBytes
		sum.disk.Flushes += c.Flushes
	}
	for _, m := range b.cluster.Members {
		used, err := processorTime(m.PID())
		if err != nil {
			return sum, err
		}
		sum.cpu += used
	}
	return sum, nil
}

// processorTime is what all threads of a process have used.
func processorTime(pid int) (time.Duration, error) {
	data, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	if err != nil {
		return 0, err
	}
	// Fields 14 and 15, counted from 1, in hundredths of a second; the second, a name in parentheses, may hold spaces.
	fields := bytes.Fields(data[bytes.LastIndexByte(data, ')')+1:])
	if len(fields) < 13 {
		return 0, fmt.Errorf("read /proc/%d/stat: %q", pid, data)
	}
	user, err := strconv.ParseInt(string(fields[11]), 10, 64)
	if err != nil {
		return 0, err
	}
	system, err := strconv.ParseInt(string(fields[12]), 10, 64)
	return time.Duration(user+system) * 10 * time.Millisecond, err
}
