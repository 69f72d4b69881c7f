package store

import (
	"bytes"
	"errors"
	"io"
	"maps"
	"math"
	"math/rand/v2"
	"slices"
	"sync"
	"syscall"
	"testing"

	"github.com/atollhq/atoll/internal/checktest"
)

const sector = 512

var errPowerOff = errors.New("the power is off")

// simDisk is a disk with a volatile cache. At a power cut, each sector that was changed since its file's last Datasync
// ends up with any of the contents that it has had since, independently of all other sectors.
type simDisk struct {
	mu                 sync.Mutex
	header, data, sums *simFile
	stepsLeft          int   // changes and syncs until the power fails; negative: never
	room               int   // sectors that can still be allocated; negative: any number
	syncError          error // returned by the next Datasync
	syncs              int
}

type simFile struct {
	disk              *simDisk
	size, durableSize int64
	cached            map[int64][]byte   // by sector; a hole has no entry
	history           map[int64][][]byte // of each changed sector, from its durable content on
	reserved          map[int64]bool
	badSectors        map[int64]bool
}

func newSimDisk(meta Meta) *simDisk {
	d := &simDisk{stepsLeft: -1, room: -1}
	d.header, d.data, d.sums = d.newFile(headerSize), d.newFile(meta.Size), d.newFile(tableSize(meta.Size))
	for sequence := range uint64(2) {
		_ = header{Meta: meta, sequence: sequence}.write(d.header) // nothing is set up to fail yet
	}
	return d
}

func (d *simDisk) newFile(size int64) *simFile {
	return &simFile{
		disk: d, size: size, durableSize: size,
		cached: map[int64][]byte{}, history: map[int64][][]byte{}, reserved: map[int64]bool{}, badSectors: map[int64]bool{},
	}
}

func (d *simDisk) tryOpen() (*Copy, error) {
	return open(disk{header: d.header, data: d.data, sums: d.sums, temporary: func() (file, error) { return d.newFile(0), nil }})
}

func (d *simDisk) open(t *testing.T) *Copy {
	t.Helper()
	c, err := d.tryOpen()
	must(t, err)
	t.Cleanup(func() { abandon(c) })
	return c
}

// abandon ends a copy as a killed process would: it writes nothing more.
func abandon(c *Copy) {
	_ = c.fail("run", errPowerOff)
	_ = c.Close()
}

// cutPower decides what the platter keeps, and turns the power on again.
func (d *simDisk) cutPower(random *rand.Rand) {
	d.stepsLeft = -1
	for _, f := range []*simFile{d.header, d.data, d.sums} {
		style := random.IntN(3) // all oldest, all newest, or mixed
		for _, s := range slices.Sorted(maps.Keys(f.history)) {
			contents := f.history[s]
			f.set(s, contents[[]int{0, len(contents) - 1, random.IntN(len(contents))}[style]])
		}
		if random.IntN(2) == 0 {
			f.size = f.durableSize
		}
		f.durableSize = f.size
		clear(f.history)
		clear(f.reserved)
	}
}

// failAfter and syncCount lock the disk, because a copy's timer uses it from another goroutine.
func (d *simDisk) failAfter(steps int) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.stepsLeft = steps
}

func (d *simDisk) syncCount() int {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.syncs
}

// step locks the disk and counts an operation.
func (d *simDisk) step() error {
	d.mu.Lock()
	if d.stepsLeft == 0 {
		return errPowerOff
	}
	d.stepsLeft--
	return nil
}

func (f *simFile) set(s int64, content []byte) {
	if content == nil {
		delete(f.cached, s)
	} else {
		f.cached[s] = content
	}
}

func (f *simFile) change(s int64, content []byte) {
	if f.history[s] == nil {
		f.history[s] = [][]byte{f.cached[s]}
	}
	f.history[s] = append(f.history[s], content)
	f.set(s, content)
	delete(f.badSectors, s)
}

func (f *simFile) allocate(s int64) error {
	if f.cached[s] != nil || f.reserved[s] {
		return nil
	}
	if f.disk.room == 0 {
		return syscall.ENOSPC
	}
	f.disk.room--
	f.reserved[s] = true
	return nil
}

func (f *simFile) ReadAt(p []byte, off int64) (int, error) {
	f.disk.mu.Lock()
	defer f.disk.mu.Unlock()
	if off+int64(len(p)) > f.size {
		return 0, io.EOF
	}
	clear(p)
	for n := 0; n < len(p); {
		at := off + int64(n)
		if f.badSectors[at/sector] {
			return 0, syscall.EIO
		}
		if content := f.cached[at/sector]; content != nil {
			copy(p[n:], content[at%sector:])
		}
		n += int(sector - at%sector)
	}
	return len(p), nil
}

func (f *simFile) WriteAt(p []byte, off int64) (n int, err error) {
	err = f.disk.step()
	defer f.disk.mu.Unlock()
	for n < len(p) && err == nil {
		at := off + int64(n)
		if err = f.allocate(at / sector); err == nil {
			content := make([]byte, sector)
			copy(content, f.cached[at/sector])
			n += copy(content[at%sector:], p[n:])
			f.change(at/sector, content)
		}
	}
	return n, err
}

func (f *simFile) Datasync() error {
	err := f.disk.step()
	defer f.disk.mu.Unlock()
	if err == nil {
		err, f.disk.syncError = f.disk.syncError, nil
	}
	if err == nil {
		f.disk.syncs++
		f.durableSize = f.size
		clear(f.history)
	}
	return err
}

func (f *simFile) Truncate(size int64) error {
	err := f.disk.step()
	defer f.disk.mu.Unlock()
	if err == nil {
		f.size = size
	}
	return err
}

func (f *simFile) Punch(off, length int64) error {
	err := f.disk.step()
	defer f.disk.mu.Unlock()
	for s := range f.cached {
		if err == nil && s >= off/sector && s < (off+length)/sector {
			f.change(s, nil)
			delete(f.reserved, s)
		}
	}
	return err
}

func (f *simFile) Reserve(off, length int64) error {
	err := f.disk.step()
	defer f.disk.mu.Unlock()
	for s := off / sector; s < (off+length)/sector && err == nil; s++ {
		err = f.allocate(s)
	}
	return err
}

func (f *simFile) NextData(off int64) int64 {
	f.disk.mu.Lock()
	defer f.disk.mu.Unlock()
	next := int64(math.MaxInt64)
	for s := range f.cached {
		if s >= off/sector {
			next = min(next, max(off, s*sector))
		}
	}
	return next
}

func (f *simFile) Sizes() (length, allocated int64, err error) {
	f.disk.mu.Lock()
	defer f.disk.mu.Unlock()
	return f.size, int64(len(f.cached)) * sector, nil
}

func (*simFile) WriteBehind() error { return nil }
func (*simFile) Evict(_, _ int64)   {}
func (*simFile) Close() error       { return nil }

var must = checktest.NoError

// filled returns blocks in which every byte is the same.
func filled(blocks int, b byte) []byte { return bytes.Repeat([]byte{b}, blocks*BlockSize) }

func write(t testing.TB, c *Copy, off int64, p []byte) {
	t.Helper()
	_, err := c.WriteAt(p, off)
	must(t, err)
}

func wantContent(t testing.TB, r io.ReaderAt, off int64, want []byte) {
	t.Helper()
	got := make([]byte, len(want))
	_, err := r.ReadAt(got, off)
	must(t, err)
	if !bytes.Equal(got, want) {
		t.Fatalf("the %d bytes at %d are not those that were written", len(want), off)
	}
}

func wantError(t testing.TB, err, want error) {
	t.Helper()
	if !errors.Is(err, want) {
		t.Fatalf("the error is %v, want %v", err, want)
	}
}
