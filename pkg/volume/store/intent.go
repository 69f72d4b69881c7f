package store

import (
	"bytes"
	"cmp"
	"maps"
	"slices"
	"time"
)

const (
	// maxIntent bounds the write-intent map, and with it the work of Open after a crash.
	maxIntent = 512
	// intentAhead is how many regions enter the map at once when a write continues from the region before.
	intentAhead = 8
	// settleAfter is how long a region must go unwritten to leave the map. A shorter time would make the occasional
	// sale pay for entering its regions again. A longer one widens the window in which damage that coincides with a
	// power cut goes unnoticed.
	settleAfter = time.Minute
)

// saveHeader writes meta and the write-intent map to the older slot.
func (c *Copy) saveHeader(meta Meta) error {
	h := header{Meta: meta, sequence: c.sequence + 1}
	for _, region := range slices.Sorted(maps.Keys(c.intent)) {
		h.intent = append(h.intent, uint32(region))
	}
	if err := h.write(c.disk.header); err != nil {
		return c.fail("write the header", err)
	}
	c.sequence++
	return nil
}

// intendWrite prepares a region for a write. Its checksums get their space first, so that a full disk refuses the data
// and never only the checksums.
func (c *Copy) intendWrite(region int64) error {
	if c.intent[region].reserved {
		return nil
	}
	if err := c.disk.sums.Reserve(region*regionTable, regionTable); err != nil {
		return diskError("allocate checksums", err)
	}
	end := region + 1
	if c.intent[region-1].reserved {
		end = min(region+intentAhead, Regions(c.meta.Size))
	}
	if err := c.intend(region, end); err != nil {
		return err
	}
	c.intent[region] = intent{lastChange: c.changes.Load() + 1, reserved: true}
	return nil
}

// intent is one region in the write-intent map.
type intent struct {
	lastChange uint64 // the value of Copy.changes after the region's last change
	reserved   bool   // the region's checksums have their space
}

// intend makes sure that the first region is in the write-intent map on disk. If that takes a write of the header, the
// regions up to end enter too.
func (c *Copy) intend(first, end int64) error {
	if _, ok := c.intent[first]; ok {
		return nil
	}
	if len(c.intent)+int(end-first) > maxIntent {
		if err := c.syncAll(); err != nil {
			return err
		}
		c.forgetOlderHalf()
	}
	for region := first; region < end; region++ {
		if _, ok := c.intent[region]; !ok {
			c.intent[region] = intent{lastChange: c.changes.Load()}
		}
	}
	if c.timer == nil {
		c.startTimer()
	}
	return c.saveHeader(c.meta)
}

func (c *Copy) forgetOlderHalf() {
	regions := slices.SortedFunc(maps.Keys(c.intent), func(a, b int64) int {
		return cmp.Or(cmp.Compare(c.intent[a].lastChange, c.intent[b].lastChange), cmp.Compare(a, b))
	})
	for _, region := range regions[:len(regions)/2] {
		delete(c.intent, region)
	}
}

// changed records a change of a region, after the change has reached the page cache.
func (c *Copy) changed(region int64) {
	entry := c.intent[region]
	entry.lastChange = c.changes.Add(1)
	c.intent[region] = entry
}

// syncAll makes data and checksums durable. Only then may a region leave the map.
func (c *Copy) syncAll() error {
	if err := c.syncData(); err != nil {
		return err
	}
	c.tableSyncMu.Lock()
	defer c.tableSyncMu.Unlock()
	if err := c.disk.sums.Datasync(); err != nil {
		return c.fail("flush checksums", err)
	}
	return c.Err()
}

func (c *Copy) startTimer() {
	idleUpTo := c.changes.Load()
	c.timer = time.AfterFunc(settleAfter, func() { c.settle(idleUpTo) })
}

// settle takes the regions out of the map that have not changed since the change idleUpTo. A failure is kept in the
// copy, whose next call returns it.
func (c *Copy) settle(idleUpTo uint64) {
	c.life.RLock()
	defer c.life.RUnlock()
	idle := func(_ int64, entry intent) bool { return entry.lastChange <= idleUpTo }

	c.mu.RLock()
	found := false
	for region, entry := range c.intent {
		found = found || idle(region, entry)
	}
	c.mu.RUnlock()
	if c.Err() != nil || (found && c.syncAll() != nil) {
		return
	}

	c.mu.Lock()
	defer c.mu.Unlock()
	if found {
		maps.DeleteFunc(c.intent, idle)
		if c.Err() != nil || c.saveHeader(c.meta) != nil {
			return
		}
	}
	if c.timer != nil {
		c.timer.Stop()
		c.timer = nil
	}
	if len(c.intent) > 0 {
		c.startTimer()
	}
}

// recover computes the checksums of the regions that were being written when the copy was last open.
func (c *Copy) recover(regions []uint32) error {
	b := c.buffer()
	defer c.buffers.Put(b)
	for _, region := range regions {
		off := int64(region) * RegionSize
		if err := c.recompute(b, off, min(RegionSize, c.meta.Size-off)); err != nil {
			return err
		}
	}
	// If only the process died, the page cache holds writes, or a header, that were never flushed. They are about to
	// be compared with other copies, so they must not vanish in a later power cut.
	c.changes.Add(1)
	if err := c.syncAll(); err != nil {
		return err
	}
	if err := c.disk.header.Datasync(); err != nil {
		return diskError("flush the header", err)
	}
	// This also restores a damaged slot, and completes an update that reached only one.
	return c.saveHeader(c.meta)
}

// recompute makes the checksums of a range describe its data. A block on a bad sector keeps its checksum, so that the
// copy opens and the block can be repaired.
func (c *Copy) recompute(b *buffer, off, length int64) error {
	for end := off + length; off < end; off += pieceSize {
		data := b.piece()[:min(pieceSize, end-off)]
		stored, err := c.readTable(b, off, int64(len(data)))
		if err != nil {
			return err
		}
		if stored.empty() && c.disk.data.NextData(off) >= off+int64(len(data)) {
			continue
		}
		unreadable, err := c.salvage(data, off)
		if err != nil {
			return err
		}
		actual := table(b.index[:len(stored)])
		actual.compute(data)
		for i := range actual.len() {
			if unreadable&(1<<i) != 0 {
				actual.set(i, stored.at(i))
			} else if sum, lost := lostChecksum(data[i*BlockSize:][:BlockSize], off+int64(i)*BlockSize); lost {
				actual.set(i, sum)
			}
		}
		if !bytes.Equal(actual, stored) {
			if _, err := c.disk.sums.WriteAt(actual, tableOffset(off)); err != nil {
				return diskError("write checksums", err)
			}
		}
	}
	return nil
}
