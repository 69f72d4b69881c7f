package engine

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/atollhq/atoll/internal/retry"
	"github.com/atollhq/atoll/pkg/volume/record"
	"github.com/atollhq/atoll/pkg/volume/store"
)

const (
	scrubEvery = 7 * 24 * time.Hour
	// scrubCheck also keeps a scrub that is due away from the first hour after a failover.
	scrubCheck = time.Hour
)

func (e *Engine) scrubRegularly(ctx context.Context) {
	for retry.Sleep(ctx, scrubCheck) {
		// A scrub that a wrong clock has dated in the future does not put off the next.
		if s := e.State(); s.Phase != Serving || time.Since(s.LastScrub).Abs() < scrubEvery {
			continue
		}
		if err := e.Scrub(ctx); err != nil && ctx.Err() == nil {
			e.log.Error("scrub failed", "err", err)
		}
	}
}

// Scrub reads all data of every synced copy from its disk, at the refill rate, and repairs bad blocks from another
// copy. A copy that differs from the others is resynced.
// Errors: store.ErrChecksum if blocks remain that no copy in reach can read.
func (e *Engine) Scrub(ctx context.Context) error {
	select {
	case e.scrubs <- struct{}{}:
		defer func() { <-e.scrubs }()
	case <-ctx.Done():
		return ctx.Err()
	}
	var lost int64
	for region := int64(0); region < store.Regions(e.Size()); {
		if err := e.await(ctx, e.writable); err != nil {
			return err
		}
		n, read, err := e.scrubRegion(region)
		if errors.Is(err, errNoSource) {
			continue
		}
		if err := e.pace(ctx, read); err != nil {
			return err
		}
		lost += n
		region++
	}
	e.update(func() { e.lost = lost })
	_, err := e.swap(ctx, func(r record.Record) (record.Record, error) { return r.WithScrub(time.Now()), nil })
	if lost > 0 {
		return fmt.Errorf("no copy in reach has %d of the volume's blocks: %w", lost, store.ErrChecksum)
	}
	return err
}

// scrubRegion returns the number of lost blocks, and the bytes read from each disk.
func (e *Engine) scrubRegion(region int64) (lost int64, read int, err error) {
	bad := map[int64][]*link{}
	for _, l := range e.syncedLinks() {
		digests, err := l.Digests(region, 1)
		var offsets []uint64
		if err == nil && digests[0] != 0 {
			read = store.RegionSize
			offsets, err = l.Verify(region)
		}
		if err != nil {
			e.drop(l, err)
		}
		for _, off := range offsets {
			bad[int64(off)] = append(bad[int64(off)], l)
		}
	}
	if len(e.syncedLinks()) == 0 {
		return 0, 0, errNoSource
	}
	block := make([]byte, store.BlockSize)
	var repaired []*link
	for off, suspects := range bad {
		if e.checkRange(off, store.BlockSize) != nil {
			continue
		}
		e.order.Lock()
		links, found, err := e.repair(block, off, suspects)
		e.order.Unlock()
		if err != nil {
			return 0, 0, err
		}
		if repaired = append(repaired, links...); !found {
			lost++
		}
	}
	e.flushRepairs(repaired)
	e.dropDivergent(region)
	return lost, read, nil
}

// dropDivergent has those copies resynced whose checksums differ from the majority's, or from the first copy's if there
// is no majority. Such a copy agrees with itself, as when a bit has flipped in memory before the checksum was computed.
func (e *Engine) dropDivergent(region int64) {
	e.order.Lock()
	defer e.order.Unlock()
	var links []*link
	var digests []uint64
	votes := map[uint64]int{}
	for _, l := range e.syncedLinks() {
		digest, err := l.Digests(region, 1)
		if err != nil {
			e.drop(l, err)
			continue
		}
		links, digests = append(links, l), append(digests, digest[0])
		votes[digest[0]]++
	}
	// A write that waits for space may have reached the copies in different parts.
	if len(votes) < 2 || e.State().Reason == DiskFull {
		return
	}
	best := slices.MaxFunc(digests, func(a, b uint64) int { return votes[a] - votes[b] })
	for i, l := range links {
		if digests[i] != best {
			e.drop(l, fmt.Errorf("the copy differs from the others in the 4 MiB at offset %d", region*store.RegionSize))
		}
	}
}

// salvage reads a range block by block from whichever copy has each, and repairs the copies tried before. It returns
// the offsets of the blocks that none has, which are zeros in p. It is called with order held.
func (e *Engine) salvage(p []byte, off int64) (lost []int64, err error) {
	var repaired []*link
	for block := range slices.Chunk(p, store.BlockSize) {
		links, found, err := e.repair(block, off, nil)
		if err != nil {
			return nil, err
		}
		if repaired = append(repaired, links...); !found {
			clear(block)
			lost = append(lost, off)
		}
		off += store.BlockSize
	}
	e.flushRepairs(repaired)
	if len(lost) > 0 {
		// The same block may be read again and again, so only a scrub can count them.
		e.update(func() { e.lost = max(e.lost, int64(len(lost))) })
	}
	return lost, nil
}

// repair reads one block from the first synced copy that has it, and rewrites it on the suspects and on the copies
// that failed before. It returns the links rewritten. It is called with order held.
func (e *Engine) repair(block []byte, off int64, suspects []*link) (repaired []*link, found bool, err error) {
	for _, l := range e.syncedLinks() {
		if err := l.Read(block, off); err == nil {
			found = true
			break
		} else if !errors.Is(err, store.ErrChecksum) {
			e.drop(l, err)
		} else if !slices.Contains(suspects, l) {
			suspects = append(suspects, l)
		}
	}
	if !found && len(e.syncedLinks()) == 0 {
		return nil, false, errNoSource
	}
	if !found {
		e.log.Error("no copy in reach has a block", "offset", off)
		return nil, false, nil
	}
	for _, l := range suspects {
		if err := l.Write(block, off, true); err != nil {
			e.drop(l, err)
			continue
		}
		repaired = append(repaired, l)
	}
	return repaired, true, nil
}

// flushRepairs flushes at once, because after a power cut the store would take a lost repair's old data for right.
// A link stands in repaired once for each block.
func (e *Engine) flushRepairs(repaired []*link) {
	blocks := map[*link]int64{}
	for _, l := range repaired {
		blocks[l]++
	}
	for l, n := range blocks {
		if err := l.BeginFlush().Wait(); err != nil {
			e.drop(l, err)
			continue
		}
		e.log.Warn("repaired bad blocks from another copy", "node", l.node, "blocks", n)
		e.update(func() { e.repaired += n })
	}
}
