package store

import (
	"errors"
	"fmt"
	"io"
	"sync"
	"sync/atomic"
	"time"
)

// disk is the files of one copy.
type disk struct {
	header, data, sums file
	lock               io.Closer
	temporary          func() (file, error)
}

func (d disk) close() error {
	var errs []error
	for _, f := range []io.Closer{d.header, d.data, d.sums, d.lock} {
		if f != nil {
			errs = append(errs, f.Close())
		}
	}
	return errors.Join(errs...)
}

// Copy is an open copy of a volume. It does not check epochs on reads and writes: the caller compares an epoch with
// Meta().Epoch, and orders Promise against the writes that it has admitted.
type Copy struct {
	disk    disk
	buffers sync.Pool // of *buffer

	// life is held for reading by calls that use the files without mu, and for writing by Close. It is taken first.
	life sync.RWMutex

	// mu makes a block and its checksum change together.
	mu       sync.RWMutex
	meta     Meta
	sequence uint64           // of the newest header slot
	intent   map[int64]intent // by region
	views    []*View
	timer    *time.Timer // runs settle; nil while intent is empty

	// syncMu serialises the calls that wait for the data file's writeback. The kernel reports a failed writeback to
	// only one of them, and the others must not succeed before that one has recorded the failure. It is taken last.
	syncMu  sync.Mutex
	flushed uint64 // the value of changes that is durable

	tableSyncMu sync.Mutex // does for the checksum table what syncMu does for the data

	changes   atomic.Uint64 // counts finished writes and discards
	unflushed atomic.Int64  // bytes written since writeback was last started
	failure   atomic.Pointer[error]
}

func open(d disk) (*Copy, error) {
	h, err := readHeader(d.header)
	if err != nil {
		return nil, err
	}
	for f, want := range map[file]int64{d.data: h.Size, d.sums: tableSize(h.Size)} {
		length, _, err := f.Sizes()
		if err != nil {
			return nil, err
		}
		if length < want {
			return nil, fmt.Errorf("%w: a file has %d bytes instead of %d", ErrDamaged, length, want)
		}
	}
	c := &Copy{disk: d, meta: h.Meta, sequence: h.sequence, intent: map[int64]intent{}}
	c.buffers.New = func() any { return new(buffer) }
	if err := c.recover(h.intent); err != nil {
		return nil, err
	}
	return c, nil
}

// Err returns nil while the copy is usable, and otherwise ErrClosed or an error that wraps ErrFailed.
func (c *Copy) Err() error {
	if err := c.failure.Load(); err != nil {
		return *err
	}
	return nil
}

// fail makes the copy unusable. The write-intent map stays on disk, so the next Open repairs the checksums.
func (c *Copy) fail(doing string, cause error) error {
	err := fmt.Errorf("%w: %w", ErrFailed, diskError(doing, cause))
	c.failure.CompareAndSwap(nil, &err)
	return err
}

// Meta returns the copy's metadata.
func (c *Copy) Meta() Meta {
	c.mu.RLock()
	defer c.mu.RUnlock()
	return c.meta
}

// Size returns the volume's size in bytes.
func (c *Copy) Size() int64 { return c.Meta().Size }

// Promise durably raises the promised epoch. Promising the same epoch again does nothing. It works on a full disk.
// Errors: ErrStaleEpoch.
func (c *Copy) Promise(epoch uint64) error {
	return c.update(func(m *Meta) error { return m.promise(epoch) })
}

// PromiseWithNote is Promise that replaces the note in the same atomic step, also when the epoch stays the same.
func (c *Copy) PromiseWithNote(epoch uint64, note string) error {
	return c.update(func(m *Meta) error {
		m.Note = note
		return m.promise(epoch)
	})
}

func (m *Meta) promise(epoch uint64) error {
	if epoch < m.Epoch {
		return fmt.Errorf("promise epoch %d: %w: %d", epoch, ErrStaleEpoch, m.Epoch)
	}
	m.Epoch = epoch
	return nil
}

// Grow durably extends the volume with zeros. A size up to the present one changes nothing. Errors: ErrRange.
func (c *Copy) Grow(size int64) error {
	return c.update(func(m *Meta) error {
		if size <= m.Size {
			return nil
		}
		m.Size = size
		if err := m.validate(); err != nil {
			return err
		}
		if err := errors.Join(c.disk.data.Truncate(size), c.disk.sums.Truncate(tableSize(size))); err != nil {
			return diskError("extend the files", err)
		}
		c.changes.Add(1)
		return c.syncAll()
	})
}

func (c *Copy) update(change func(*Meta) error) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if err := c.Err(); err != nil {
		return err
	}
	meta := c.meta
	if err := change(&meta); err != nil || meta == c.meta {
		return err
	}
	if err := meta.validate(); err != nil {
		return err
	}
	// Both slots get the change, so that damage to one cannot take a promise back.
	for range 2 {
		if err := c.saveHeader(meta); err != nil {
			return err
		}
	}
	c.meta = meta
	return nil
}

// Usage returns the bytes of the node's disk that the copy and its frozen views take.
func (c *Copy) Usage() (int64, error) {
	c.mu.RLock()
	defer c.mu.RUnlock()
	if err := c.Err(); err != nil {
		return 0, err
	}
	files := []file{c.disk.header, c.disk.data, c.disk.sums}
	for _, v := range c.views {
		files = append(files, v.data, v.index)
	}
	var total int64
	for _, f := range files {
		_, allocated, err := f.Sizes()
		if err != nil {
			return 0, diskError("measure the copy", err)
		}
		total += allocated
	}
	return total, nil
}

// Close flushes the copy, empties its write-intent map and closes its views. Closing again does nothing.
func (c *Copy) Close() error {
	c.life.Lock()
	defer c.life.Unlock()
	c.mu.Lock()
	defer c.mu.Unlock()
	err := c.Err()
	if errors.Is(err, ErrClosed) {
		return nil
	}
	if c.timer != nil {
		c.timer.Stop()
	}
	c.dropViews(ErrClosed)
	if err == nil && len(c.intent) > 0 {
		if err = c.syncAll(); err == nil {
			clear(c.intent)
			err = c.saveHeader(c.meta)
		}
	}
	if err != nil {
		// After a failed writeback the page cache holds data that the disk does not. The next Open must see the disk.
		for _, f := range []file{c.disk.header, c.disk.data, c.disk.sums} {
			f.Evict(0, 0)
		}
	}
	closed := ErrClosed
	c.failure.Store(&closed)
	return errors.Join(err, c.disk.close())
}
