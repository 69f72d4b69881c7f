package store

import (
	"errors"
	"fmt"
	"iter"
	"slices"
)

// entrySize is the size of a block's entry in a view's index: the block's checksum, then 1 if the block is preserved.
const entrySize = 2 * sumSize

// View is the content of a copy at the instant of Freeze. Before the copy changes a block, the block is preserved in
// the view's temporary files, which are sparse and use the volume's offsets. A view does not survive a restart.
//
// A view never makes a write fail. If a block cannot be preserved, or the copy needs the view's space, the view is
// given up and its methods return ErrViewLost.
type View struct {
	copy *Copy
	size int64

	// Guarded by the copy's mu.
	data, index file
	err         error
}

// Freeze returns a view of every write that has returned, flushed or not. The caller must close the view.
func (c *Copy) Freeze() (*View, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if err := c.Err(); err != nil {
		return nil, err
	}
	data, err := c.disk.temporary()
	if err != nil {
		return nil, diskError("freeze a view", err)
	}
	index, err := c.disk.temporary()
	if err != nil {
		return nil, diskError("freeze a view", errors.Join(err, data.Close()))
	}
	v := &View{copy: c, size: c.meta.Size, data: data, index: index}
	if err := errors.Join(data.Truncate(v.size), index.Truncate(indexOffset(v.size))); err != nil {
		v.release(err)
		return nil, diskError("freeze a view", err)
	}
	c.views = append(c.views, v)
	return v, nil
}

// Size returns the volume's size at the time of Freeze.
func (v *View) Size() int64 { return v.size }

// ReadAt is Copy.ReadAt for the frozen content.
func (v *View) ReadAt(p []byte, off int64) (int, error) { return v.copy.read(v, p, off) }

// Checksums is Copy.Checksums for the frozen content.
func (v *View) Checksums(region int64) ([]uint64, error) { return v.copy.checksums(v, region) }

// Digests is Copy.Digests for the frozen content.
func (v *View) Digests(first, count int64) ([]uint64, error) { return v.copy.digests(v, first, count) }

// Close frees the view's space. Closing again does nothing.
func (v *View) Close() error {
	v.copy.mu.Lock()
	defer v.copy.mu.Unlock()
	v.release(ErrClosed)
	v.copy.forgetReleasedViews()
	return nil
}

func (v *View) release(reason error) {
	if v.err == nil {
		v.err = reason
		_, _ = v.data.Close(), v.index.Close() // the files have no name and their content is no longer wanted
	}
}

func (c *Copy) forgetReleasedViews() {
	c.views = slices.DeleteFunc(c.views, func(v *View) bool { return v.err != nil })
}

func (c *Copy) dropViews(reason error) {
	for _, v := range c.views {
		v.release(reason)
	}
	c.views = nil
}

// preserve saves a range that is about to change in every view.
func (c *Copy) preserve(b *buffer, off, length int64) {
	for _, v := range c.views {
		for at, end := off, min(off+length, v.size); at < end && v.err == nil; at += pieceSize {
			if err := v.preservePiece(b, at, min(pieceSize, end-at)); err != nil {
				v.release(fmt.Errorf("%w: %w", ErrViewLost, diskError("preserve a block", err)))
			}
		}
	}
	c.forgetReleasedViews()
}

// preservePiece saves blocks unverified, with their stored checksums, so that a bad block stays bad in the view.
func (v *View) preservePiece(b *buffer, off, length int64) error {
	index, err := v.readIndex(b, off, length)
	if err != nil {
		return err
	}
	sums, err := v.copy.readTable(b, off, length)
	if err != nil {
		return err
	}
	// A block of zeros needs only its entry, because the view's data file has a hole there.
	wanted := func(i int) bool { return !index.preserved(i) && sums.at(i) != 0 }
	for first, end := range runs(sums.len(), wanted) {
		data, at := b.piece()[:(end-first)*BlockSize], off+int64(first)*BlockSize
		if err := v.copy.readData(b, data, at); err != nil {
			return err
		}
		if _, err := v.data.WriteAt(data, at); err != nil {
			return err
		}
	}
	changed := false
	for i := range sums.len() {
		if !index.preserved(i) {
			index.add(i, sums.at(i))
			changed = true
		}
	}
	if changed {
		_, err = v.index.WriteAt(index, indexOffset(off))
	}
	return err
}

func (v *View) usable() (int64, error) {
	if v.err != nil {
		return 0, v.err
	}
	return v.size, v.copy.Err()
}

func (v *View) readTable(b *buffer, off, length int64) (table, error) {
	sums, err := v.copy.readTable(b, off, length)
	if err != nil {
		return nil, err
	}
	index, err := v.readIndex(b, off, length)
	if err != nil {
		return nil, err
	}
	for i := range sums.len() {
		if index.preserved(i) {
			sums.set(i, index.checksum(i))
		}
	}
	return sums, nil
}

func (v *View) readData(b *buffer, p []byte, off int64) error {
	index, err := v.readIndex(b, off, int64(len(p)))
	if err != nil {
		return err
	}
	if err := v.copy.readData(b, p, off); err != nil {
		return err
	}
	for first, end := range runs(len(p)/BlockSize, index.preserved) {
		if _, err := v.data.ReadAt(p[first*BlockSize:end*BlockSize], off+int64(first)*BlockSize); err != nil {
			return diskError("read preserved blocks", err)
		}
	}
	return nil
}

func (v *View) nextRegion(region int64) int64 {
	const regionIndex = RegionBlocks * entrySize
	return min(v.copy.nextRegion(region), v.index.NextData(region*regionIndex)/regionIndex)
}

// viewIndex is consecutive entries of a view's index.
type viewIndex []byte

func (x viewIndex) checksum(i int) uint64 { return table(x).at(2 * i) }
func (x viewIndex) preserved(i int) bool  { return table(x).at(2*i+1) != 0 }

func (x viewIndex) add(i int, sum uint64) {
	table(x).set(2*i, sum)
	table(x).set(2*i+1, 1)
}

func indexOffset(off int64) int64 { return off / BlockSize * entrySize }

func (v *View) readIndex(b *buffer, off, length int64) (viewIndex, error) {
	index := b.index[:indexOffset(length)]
	_, err := v.index.ReadAt(index, indexOffset(off))
	return index, diskError("read the view's index", err)
}

// runs yields the start and the end of each longest run of numbers below n for which in is true.
func runs(n int, in func(int) bool) iter.Seq2[int, int] {
	return func(yield func(int, int) bool) {
		for first := 0; first < n; first++ {
			end := first
			for end < n && in(end) {
				end++
			}
			if end > first && !yield(first, end) {
				return
			}
			first = end
		}
	}
}
