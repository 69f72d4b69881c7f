package store

import (
	"errors"
	"fmt"
)

// writeBehindBytes bounds the dirty page cache of a copy to twice this amount. A bulk writer thus waits for the disk
// within its own volume, and a commit waits behind no more than that, on this volume or another.
const writeBehindBytes = 2 << 20

// WriteAt writes p, which is durable after the next Flush. Until then a power cut may keep any of its sectors.
// Errors: ErrFull, ErrRange, ErrFailed.
func (c *Copy) WriteAt(p []byte, off int64) (int, error) {
	c.life.RLock()
	defer c.life.RUnlock()
	if err := c.writeLocked(p, off); err != nil {
		return 0, err
	}
	if c.unflushed.Add(int64(len(p))) >= writeBehindBytes {
		if err := c.writeBehind(); err != nil {
			return 0, err
		}
	}
	return len(p), nil
}

func (c *Copy) writeLocked(p []byte, off int64) error {
	b := c.buffer()
	defer c.buffers.Put(b)
	c.mu.Lock()
	defer c.mu.Unlock()
	if err := errors.Join(c.Err(), checkRange(off, int64(len(p)), c.meta.Size)); err != nil {
		return err
	}
	small := len(p) > 0 && len(p) < pieceSize/4
	for len(p) > 0 {
		n := min(int64(len(p)), RegionSize-off%RegionSize)
		err := c.writeInRegion(b, p[:n], off)
		if errors.Is(err, ErrFull) && len(c.views) > 0 && c.Err() == nil {
			// The application's write matters more than a backup in progress.
			c.dropViews(fmt.Errorf("%w: %w", ErrViewLost, err))
			continue
		}
		if err != nil {
			return err
		}
		p, off = p[n:], off+n
	}
	if small {
		c.allocateAhead(b, off)
	}
	return nil
}

func (c *Copy) writeInRegion(b *buffer, p []byte, off int64) error {
	if err := c.intendWrite(off / RegionSize); err != nil {
		return err
	}
	c.preserve(b, off, int64(len(p)))
	defer c.changed(off / RegionSize)

	n, writeErr := c.disk.data.WriteAt(p, off)
	t := table(b.table[:tableOffset(int64(n))])
	t.compute(p[:n])
	if _, err := c.disk.sums.WriteAt(t, tableOffset(off)); err != nil {
		return c.fail("write checksums", err)
	}
	if n%BlockSize != 0 {
		// A file system with smaller blocks ran out of room within one of ours.
		if err := c.recompute(b, off+int64(n-n%BlockSize), BlockSize); err != nil {
			return c.fail("write checksums", err)
		}
	}
	if err := diskError("write data", writeErr); err == nil || errors.Is(err, ErrFull) {
		return err
	}
	return c.fail("write data", writeErr)
}

// allocateAhead writes zeros into the hole that follows a small write, up to the end of the piece.
//
// An fdatasync after a write into a hole also has to commit the host file system's journal, which costs a second cache
// flush and several more blocks. A database's log would pay that on every commit; this way it pays once per piece.
// fallocate would not help, because the first write to an unwritten extent is journalled too.
func (c *Copy) allocateAhead(b *buffer, off int64) {
	end := min((off+pieceSize-1)/pieceSize*pieceSize, c.meta.Size)
	if end == off {
		return
	}
	if end = min(end, c.disk.data.NextData(off)/BlockSize*BlockSize); end <= off {
		return
	}
	// SEEK_DATA has had bugs in several file systems, so the checksums must agree that the range holds nothing.
	if t, err := c.readTable(b, off, end-off); err != nil || !t.empty() {
		return
	}
	zeros := b.piece()[:end-off]
	clear(zeros)
	_, _ = c.disk.data.WriteAt(zeros, off) // the range reads as zeros whether this succeeds or not
}

// Discard makes a range read as zeros and gives its space back to the node. It is durable after the next Flush.
// Errors: ErrRange, ErrFailed.
func (c *Copy) Discard(off, length int64) error {
	if err := errors.Join(c.Err(), checkRange(off, length, c.Size())); err != nil {
		return err
	}
	b := c.buffer()
	defer c.buffers.Put(b)
	for end := off + length; off < end; {
		var err error
		if off, err = c.discardNext(b, off, end); err != nil {
			return err
		}
	}
	return nil
}

// discardNext discards the first region of a range that holds anything, and returns the offset at which to go on.
// mke2fs and fstrim discard whole volumes, so holes must cost nothing.
func (c *Copy) discardNext(b *buffer, off, end int64) (int64, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if err := c.Err(); err != nil {
		return 0, err
	}
	region := min(c.nextRegion(off/RegionSize), c.disk.data.NextData(off)/RegionSize)
	if region >= Regions(end) {
		return end, nil
	}
	off, end = max(off, region*RegionSize), min(end, (region+1)*RegionSize)
	t, err := c.readTable(b, off, end-off)
	if err != nil {
		return 0, err
	}
	if t.empty() && c.disk.data.NextData(off) >= end {
		return end, nil
	}
	if err := c.intend(region, region+1); err != nil {
		return 0, err
	}
	c.preserve(b, off, end-off)
	defer c.changed(region)
	if err := c.disk.data.Punch(off, end-off); err != nil {
		// Splitting an extent can need a block. How much was punched is unknown, so the data decides.
		if err := c.recompute(b, off, end-off); err != nil {
			return 0, c.fail("write checksums", err)
		}
		return 0, diskError("discard data", err)
	}
	// The table keeps its space, which the next write to the region relies on.
	if err := c.clearTable(b, off, end-off); err != nil {
		return 0, c.fail("clear checksums", err)
	}
	return end, nil
}

// clearTable overwrites only checksums that are set, so that it needs no new space on a full disk.
func (c *Copy) clearTable(b *buffer, off, length int64) error {
	const span = 512 / sumSize * BlockSize // the data that one sector of the table describes
	for end := off + length; off < end; {
		n := min(end-off, span-off%span)
		t, err := c.readTable(b, off, n)
		if err == nil && !t.empty() {
			clear(t)
			_, err = c.disk.sums.WriteAt(t, tableOffset(off))
		}
		if err != nil {
			return err
		}
		off += n
	}
	return nil
}

// Flush makes every write and discard that has returned durable, with one fdatasync, or none if there was no change.
// Reads and writes go on meanwhile. Errors: ErrFailed.
func (c *Copy) Flush() error {
	c.life.RLock()
	defer c.life.RUnlock()
	return c.syncData()
}

func (c *Copy) syncData() error {
	wanted := c.changes.Load()
	c.syncMu.Lock()
	defer c.syncMu.Unlock()
	if err := c.Err(); err != nil || c.flushed >= wanted {
		return err
	}
	covered := c.changes.Load()
	c.unflushed.Store(0)
	if err := c.disk.data.Datasync(); err != nil {
		// The kernel has marked the pages clean, so a second fdatasync would succeed without writing them.
		return c.fail("flush data", err)
	}
	c.flushed = covered
	return nil
}

func (c *Copy) writeBehind() error {
	c.syncMu.Lock()
	defer c.syncMu.Unlock()
	c.unflushed.Store(0)
	if err := c.disk.data.WriteBehind(); err != nil {
		return c.fail("write data back", err)
	}
	// The volume's file system has a page cache of its own, and nothing reads the other nodes' copies. Kept here too, a
	// bulk write would push the applications' pages out of memory on three nodes.
	c.disk.data.Evict(0, 0)
	return nil
}
