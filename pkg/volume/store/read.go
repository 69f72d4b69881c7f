package store

import (
	"errors"
	"fmt"
	"syscall"

	"github.com/cespare/xxhash/v2"
)

// source is the content of a copy or of a view. Its methods are called with the copy's mu held.
type source interface {
	// usable returns the size, or why the source cannot be read.
	usable() (int64, error)
	// readTable reads the checksums of a range of at most one region's length into b.table.
	readTable(b *buffer, off, length int64) (table, error)
	// readData reads at most one region's length, unverified.
	readData(b *buffer, p []byte, off int64) error
	// nextRegion returns the first region at or after the given one that may have a checksum other than 0.
	nextRegion(region int64) int64
}

func (c *Copy) usable() (int64, error) { return c.meta.Size, c.Err() }

func (c *Copy) readTable(b *buffer, off, length int64) (table, error) {
	t := b.table[:tableOffset(length)]
	_, err := c.disk.sums.ReadAt(t, tableOffset(off))
	return t, diskError("read checksums", err)
}

func (c *Copy) readData(_ *buffer, p []byte, off int64) error {
	_, err := c.disk.data.ReadAt(p, off)
	return diskError("read data", err)
}

func (c *Copy) nextRegion(region int64) int64 {
	return c.disk.sums.NextData(region*regionTable) / regionTable
}

// ReadAt reads and verifies len(p) bytes. Errors: *ChecksumError, ErrRange.
func (c *Copy) ReadAt(p []byte, off int64) (int, error) { return c.read(c, p, off) }

// Checksums returns the stored checksum of each block of a region. A block of zeros has the checksum 0.
func (c *Copy) Checksums(region int64) ([]uint64, error) { return c.checksums(c, region) }

// Digests returns the digests of count regions from first on. A digest summarises a region's stored checksums, and is 0
// for a region of zeros. No data is read: copies with equal digests may still differ in blocks that Verify reports.
func (c *Copy) Digests(first, count int64) ([]uint64, error) { return c.digests(c, first, count) }

func (c *Copy) read(s source, p []byte, off int64) (int, error) {
	b := c.buffer()
	defer c.buffers.Put(b)
	c.mu.RLock()
	defer c.mu.RUnlock()
	size, err := s.usable()
	if err == nil {
		err = checkRange(off, int64(len(p)), size)
	}
	if err != nil {
		return 0, err
	}
	var bad []int64
	for done := 0; done < len(p); done += RegionSize {
		data, at := p[done:min(done+RegionSize, len(p))], off+int64(done)
		t, err := s.readTable(b, at, int64(len(data)))
		if err == nil {
			err = s.readData(b, data, at)
		}
		if errors.Is(err, syscall.EIO) {
			return 0, fmt.Errorf("%w: %w", &ChecksumError{Offsets: blockOffsets(off, int64(len(p)))}, err)
		}
		if err != nil {
			return 0, err
		}
		bad = t.mismatches(bad, data, at)
	}
	if bad != nil {
		return 0, &ChecksumError{Offsets: bad}
	}
	return len(p), nil
}

func blockOffsets(off, length int64) (offsets []int64) {
	for end := off + length; off < end; off += BlockSize {
		offsets = append(offsets, off)
	}
	return offsets
}

// checkRegions returns the size of the source if it has count regions from first on.
func checkRegions(s source, first, count int64) (int64, error) {
	size, err := s.usable()
	if err == nil && (first < 0 || count < 0 || first > Regions(size) || count > Regions(size)-first) {
		err = fmt.Errorf("%d regions from %d on, of %d: %w", count, first, Regions(size), ErrRange)
	}
	return size, err
}

func (c *Copy) checksums(s source, region int64) ([]uint64, error) {
	b := c.buffer()
	defer c.buffers.Put(b)
	c.mu.RLock()
	defer c.mu.RUnlock()
	size, err := checkRegions(s, region, 1)
	if err != nil {
		return nil, err
	}
	t, err := s.readTable(b, region*RegionSize, min(RegionSize, size-region*RegionSize))
	if err != nil {
		return nil, err
	}
	sums := make([]uint64, t.len())
	for i := range sums {
		sums[i] = t.at(i)
	}
	return sums, nil
}

func (c *Copy) digests(s source, first, count int64) ([]uint64, error) {
	c.mu.RLock()
	_, err := checkRegions(s, first, count)
	c.mu.RUnlock()
	if err != nil {
		return nil, err
	}
	b := c.buffer()
	defer c.buffers.Put(b)
	digests := make([]uint64, count)
	for region := first; region < first+count; region++ {
		var digest uint64
		if region, digest, err = c.nextDigest(s, b, region, first+count); err != nil {
			return nil, err
		}
		if digest != 0 {
			digests[region-first] = digest
		}
	}
	return digests, nil
}

// nextDigest skips the holes of the checksum table from a region on, and returns the region that it reached with that
// region's digest. It takes the lock for one region only, so that writes go on while a large volume is compared.
func (c *Copy) nextDigest(s source, b *buffer, region, end int64) (int64, uint64, error) {
	c.mu.RLock()
	defer c.mu.RUnlock()
	size, err := s.usable()
	if err != nil {
		return 0, 0, err
	}
	if region = s.nextRegion(region); region >= end {
		return end, 0, nil
	}
	t, err := s.readTable(b, region*RegionSize, min(RegionSize, size-region*RegionSize))
	if err != nil {
		return 0, 0, err
	}
	clear(b.table[len(t):])
	return region, xxhash.Sum64(b.table[:]) ^ zeroTableHash, nil
}

// Verify reads a region from the disk, not from the page cache, and returns the offsets of the blocks that do not match
// their checksums or that the disk cannot read. Holes cost no I/O.
func (c *Copy) Verify(region int64) ([]int64, error) {
	c.life.RLock()
	defer c.life.RUnlock()
	c.mu.RLock()
	size, err := checkRegions(c, region, 1)
	c.mu.RUnlock()
	if err != nil {
		return nil, err
	}
	start, end := region*RegionSize, min((region+1)*RegionSize, size)
	c.disk.sums.Evict(region*regionTable, regionTable)
	c.disk.data.Evict(start, RegionSize)
	defer c.disk.data.Evict(start, RegionSize) // a scrub must not push the applications' pages out of the cache

	b := c.buffer()
	defer c.buffers.Put(b)
	var bad []int64
	for off := start; off < end; off += pieceSize {
		if bad, err = c.verifyPiece(bad, b, off, min(pieceSize, end-off)); err != nil {
			return nil, err
		}
	}
	return bad, nil
}

func (c *Copy) verifyPiece(bad []int64, b *buffer, off, length int64) ([]int64, error) {
	c.mu.RLock()
	defer c.mu.RUnlock()
	t, err := c.readTable(b, off, length)
	if err != nil {
		return nil, err
	}
	if t.empty() && c.disk.data.NextData(off) >= off+length {
		return bad, nil
	}
	data := b.piece()[:length]
	unreadable, err := c.salvage(data, off)
	if err != nil {
		return nil, err
	}
	for i := range t.len() {
		if unreadable&(1<<i) != 0 || Checksum(data[i*BlockSize:][:BlockSize]) != t.at(i) {
			bad = append(bad, off+int64(i)*BlockSize)
		}
	}
	return bad, nil
}

// salvage reads at most one piece, unverified, and returns a bit for each block that lies on a bad sector.
func (c *Copy) salvage(p []byte, off int64) (unreadable uint64, err error) {
	if err := c.readData(nil, p, off); !errors.Is(err, syscall.EIO) {
		return 0, err
	}
	for i := range len(p) / BlockSize {
		err := c.readData(nil, p[i*BlockSize:][:BlockSize], off+int64(i)*BlockSize)
		if errors.Is(err, syscall.EIO) {
			unreadable |= 1 << i
		} else if err != nil {
			return 0, err
		}
	}
	return unreadable, nil
}
