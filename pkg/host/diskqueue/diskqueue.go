// Package diskqueue keeps the queues of a node's disks so short that a commit does not wait behind bulk work.
//
// By default Linux lets one writer queue over 100 MB for a disk. A commit passes that queue several times, which takes
// seconds on a cheap disk. With a short queue the disk is as busy as before, but a bulk writer waits for its turn in the
// kernel, and every other request gets the next free place. That holds for pods, for atoll and for the host's programs,
// under both versions of cgroups, and it stops no process, so probes pass.
//
// The bound applies from the start, because changing it waits for the queue to drain. It lasts until the next boot.
// A bound on dirty pages would do as much, but slows the buffered writes of the database too.
package diskqueue

import (
	"context"
	"errors"
	"log/slog"
	"os"
	"strconv"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/atollhq/atoll/internal/loop"
)

// bulkLingers bridges the pauses of a bulk writer, such as between two files.
const bulkLingers = 10 * time.Second

// Keeper is the component.
type Keeper struct {
	disks  []Disk
	log    *slog.Logger
	bulkAt atomic.Pointer[time.Time]
}

// New returns a Keeper of the queues below disks.
func New(disks []Disk, log *slog.Logger) *Keeper { return &Keeper{disks: disks, log: log} }

// Name implements run.Component.
func (*Keeper) Name() string { return "disk-queues" }

// Bulk reports whether bulk work has lately kept a disk's queue full. Flushes are then slower than the disk can be.
func (k *Keeper) Bulk() bool {
	at := k.bulkAt.Load()
	return at != nil && time.Since(*at) < bulkLingers
}

type queue struct {
	size size
	last Counters
}

// Run implements run.Component.
func (k *Keeper) Run(ctx context.Context, ready func()) error {
	ready()
	queues := map[Device]*queue{}
	for _, disk := range k.disks {
		for _, device := range disk.queues() {
			err := device.resize(longest)
			if err != nil {
				k.log.Info("cannot shorten the queue of a disk, so bulk work may delay commits", "disk", device.Name(), "err", err)
				continue
			}
			queues[device] = &queue{size: longest, last: device.Counters()}
		}
	}
	for range loop.Every(ctx, time.Second) {
		for device, q := range queues {
			k.adapt(device, q)
		}
	}
	return nil
}

func (k *Keeper) adapt(device Device, q *queue) {
	now := device.Counters()
	traffic := now.Since(q.last)
	q.last = now
	if q.size.fullOfBulk(traffic) {
		k.bulkAt.Store(&now.At)
	}
	next := q.size.after(traffic)
	if next == q.size {
		return
	}
	q.size = next
	err := device.resize(next)
	// The log may be on that disk.
	go k.log.Debug("queue of a disk resized", "disk", device.Name(), "bytes", next.bytes(), "wait", traffic.Wait, "err", err)
}

// resize accepts that a device has lower limits of its own, which the kernel reports as invalid values.
func (d Device) resize(s size) error {
	set := func(name string, value int64) error {
		err := os.WriteFile(d.path("queue", name), strconv.AppendInt(nil, value, 10), 0)
		if errors.Is(err, syscall.EINVAL) {
			return nil
		}
		return err
	}
	return errors.Join(set("max_sectors_kb", s.requestBytes>>10), set("nr_requests", s.requests))
}
