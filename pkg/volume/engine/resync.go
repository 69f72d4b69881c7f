package engine

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/atollhq/atoll/pkg/volume/store"
)

const (
	// chunkSize is the most that a resync copies while it holds up the application's writes, in bytes.
	chunkSize = 128 << 10
	// digestBatch is the number of regions compared in one round trip.
	digestBatch = 64
	// resyncFlushBytes bounds what a resync leaves unflushed, and so the pause when the copy becomes current.
	resyncFlushBytes = 8 << 20
)

// resyncer makes one copy equal to the synced ones.
//
// The target already receives every write. So a block that is once seen to be equal stays equal, and comparing needs
// no lock: a write in between can only make a block be copied needlessly.
type resyncer struct {
	*Engine
	target    *link
	buf       []byte
	sent      int64
	unflushed int64
	reported  time.Time
}

func (e *Engine) resync(ctx context.Context, target *link) error {
	r := &resyncer{Engine: e, target: target}
	began := time.Now()
	// Whatever the volume grows by from now on is zeros on every copy.
	size := e.Size()
	for first, regions := int64(0), store.Regions(size); first < regions; first += digestBatch {
		count := min(digestBatch, regions-first)
		want, have, err := r.ask(func(l *link) ([]uint64, error) { return l.Digests(first, count) })
		if err != nil {
			return err
		}
		for i := range count {
			if want[i] != have[i] {
				if err := r.region(ctx, first+i, size); err != nil {
					return err
				}
			}
			if want[i] != have[i] || i == count-1 {
				r.progress(min((first+i+1)*store.RegionSize, size))
			}
		}
	}
	if !target.partial {
		return nil
	}
	if err := target.EndResync(); err != nil {
		return err
	}
	e.log.Info("copy is up to date", "node", target.node, "bytes", r.sent, "took", time.Since(began))
	return nil
}

// ask puts the same question to a synced copy and to the target.
func (r *resyncer) ask(question func(*link) ([]uint64, error)) (want, have []uint64, err error) {
	if have, err = question(r.target); err == nil {
		want, err = r.askSource(question)
	}
	return want, have, err
}

func (e *Engine) askSource(question func(*link) ([]uint64, error)) ([]uint64, error) {
	for _, source := range e.syncedLinks() {
		answer, err := question(source)
		if err == nil {
			return answer, nil
		}
		e.drop(source, err)
	}
	return nil, errNoSource
}

func (r *resyncer) region(ctx context.Context, region, size int64) error {
	want, have, err := r.ask(func(l *link) ([]uint64, error) { return l.Checksums(region) })
	if err != nil {
		return err
	}
	start := region * store.RegionSize
	blocks := int(min(store.RegionSize, size-start) / store.BlockSize)
	if len(want) < blocks || len(have) < blocks {
		return fmt.Errorf("region %d has %d and %d checksums instead of %d", region, len(want), len(have), blocks)
	}
	for i := 0; i < blocks; i++ {
		if want[i] == have[i] {
			continue
		}
		// A run is all zeros or all data, so that holes stay holes.
		first := i
		for i+1 < min(blocks, first+chunkSize/store.BlockSize) && want[i+1] != have[i+1] && (want[i+1] == 0) == (want[i] == 0) {
			i++
		}
		if err := r.run(ctx, start+int64(first)*store.BlockSize, (i+1-first)*store.BlockSize); err != nil {
			return err
		}
	}
	return nil
}

func (r *resyncer) run(ctx context.Context, off int64, length int) error {
	if err := r.target.markPartial(); err != nil {
		return err
	}
	if r.buf == nil {
		r.buf = make([]byte, chunkSize)
	}
	sent, err := r.transfer(r.buf[:length], off)
	if err != nil {
		return err
	}
	r.sent += int64(sent)
	if r.unflushed += int64(sent); r.unflushed >= resyncFlushBytes {
		r.unflushed = 0
		if err := r.target.BeginFlush().Wait(); err != nil {
			return err
		}
	}
	return r.pace(ctx, sent)
}

// transfer copies a range to the target, with no write in between, and returns the bytes of data sent.
func (r *resyncer) transfer(p []byte, off int64) (int, error) {
	r.order.Lock()
	defer r.order.Unlock()
	var lost []int64
	if synced := r.syncedLinks(); len(synced) == 0 || synced[0].Read(p, off) != nil {
		var err error
		if lost, err = r.salvage(p, off); err != nil {
			return 0, err
		}
	}
	if len(lost) == 0 && !slices.ContainsFunc(p, func(b byte) bool { return b != 0 }) {
		return 0, r.target.Discard(off, int64(len(p)), false)
	}
	if err := r.target.Write(p, off, false); err != nil || len(lost) == 0 {
		return len(p), err
	}
	// The target must fail to read a lost block as the others do, instead of returning something else.
	sums, err := r.askSource(func(l *link) ([]uint64, error) { return l.Checksums(off / store.RegionSize) })
	for _, at := range lost {
		if i := int(at % store.RegionSize / store.BlockSize); err == nil && i < len(sums) {
			err = r.target.SetChecksum(at, sums[i])
		} else if err == nil {
			err = errors.New("the source sent too few checksums")
		}
	}
	return len(p), err
}

// pace keeps background work to the refill rate, unless writes are waiting for a copy.
func (e *Engine) pace(ctx context.Context, bytes int) error {
	e.mu.Lock()
	urgent := !e.writable()
	e.mu.Unlock()
	if e.cfg.Refill == nil || urgent {
		return ctx.Err()
	}
	for ; bytes > 0; bytes -= chunkSize {
		if err := e.cfg.Refill.WaitN(ctx, min(bytes, chunkSize)); err != nil {
			return err
		}
	}
	return nil
}

func (r *resyncer) progress(done int64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.copies[r.target.node] = &CopyState{Node: r.target.node, Health: Syncing, DoneBytes: done, SentBytes: r.sent}
	if time.Since(r.reported) > time.Second {
		r.reported = time.Now()
		r.notify()
	}
}
