package store

import (
	"errors"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"sync"
	"testing"
)

func created(t testing.TB, size int64) (*Copy, string) {
	t.Helper()
	dir := filepath.Join(t.TempDir(), "volumes", "a")
	c, err := Create(dir, Meta{Volume: "a", ID: "1", Size: size})
	must(t, err)
	t.Cleanup(func() { must(t, c.Close()) })
	return c, dir
}

func opened(t *testing.T, dir string) *Copy {
	t.Helper()
	c, err := Open(dir)
	must(t, err)
	t.Cleanup(func() { must(t, c.Close()) })
	return c
}

func flipBit(t *testing.T, path string, off int64) {
	t.Helper()
	f, err := os.OpenFile(path, os.O_RDWR, 0)
	must(t, err)
	b := []byte{0}
	_, readErr := f.ReadAt(b, off)
	_, writeErr := f.WriteAt([]byte{b[0] ^ 4}, off)
	must(t, errors.Join(readErr, writeErr, f.Close()))
}

func TestLifeOfACopy(t *testing.T) {
	c, dir := created(t, RegionSize+BlockSize)
	write(t, c, RegionSize-BlockSize, filled(2, 1))
	before, err := c.Digests(0, 2)
	must(t, errors.Join(err, c.PromiseWithNote(5, "stamp"), c.Grow(3*RegionSize), c.Grow(BlockSize)))
	wantError(t, c.Promise(4), ErrStaleEpoch)
	wantError(t, c.Grow(MaxSize+BlockSize), ErrRange)
	for _, r := range [][2]int64{{1, BlockSize}, {0, 512}, {-BlockSize, BlockSize}, {3 * RegionSize, BlockSize}} {
		_, err := c.WriteAt(make([]byte, r[1]), r[0])
		wantError(t, err, ErrRange)
		_, err = c.ReadAt(make([]byte, r[1]), r[0])
		wantError(t, err, ErrRange)
		wantError(t, c.Discard(r[0], r[1]), ErrRange)
	}
	_, err = Open(dir)
	wantError(t, err, ErrBusy)
	wantError(t, Remove(dir), ErrBusy)
	must(t, c.Close())
	wantError(t, c.Flush(), ErrClosed)
	_, err = Create(dir, c.Meta())
	wantError(t, err, fs.ErrExist)

	if meta, err := Stat(dir); err != nil || meta != (Meta{Volume: "a", ID: "1", Size: 3 * RegionSize, Epoch: 5, Note: "stamp"}) {
		t.Errorf("%+v: %v", meta, err)
	}
	c = opened(t, dir)
	wantContent(t, c, RegionSize-BlockSize, slices.Concat(filled(2, 1), filled(RegionBlocks, 0)))
	if after, err := c.Digests(0, 3); err != nil || !slices.Equal(after, append(before, 0)) || slices.Contains(before, 0) {
		t.Errorf("the digests went from %x to %x: %v", before, after, err)
	}
	must(t, errors.Join(c.Close(), Remove(dir), Remove(dir)))
	_, err = Open(dir)
	wantError(t, err, fs.ErrNotExist)
}

func TestAnInterruptedRemoveLeavesNoCopy(t *testing.T) {
	c, dir := created(t, RegionSize)
	write(t, c, 0, filled(1, 1))
	must(t, errors.Join(c.Close(), os.Remove(dir+"/header")))
	_, err := Open(dir)
	wantError(t, err, fs.ErrNotExist)
	c, err = Create(dir, c.Meta())
	must(t, err)
	wantContent(t, c, 0, filled(1, 0))
	must(t, c.Close())
}

func TestAFlippedBitIsDetected(t *testing.T) {
	const written, hole = 5 * BlockSize, 900 * BlockSize
	for _, row := range []struct {
		name, file string
		at, block  int64
	}{
		{"in data", "data", written + 77, written},
		{"in a hole", "data", hole + 77, hole},
		{"in a checksum", "sums", tableOffset(written) + 3, written},
		{"in the checksum of a hole", "sums", tableOffset(hole), hole},
	} {
		t.Run(row.name, func(t *testing.T) {
			c, dir := created(t, RegionSize)
			write(t, c, 0, filled(8, 1))
			must(t, c.Close())
			flipBit(t, filepath.Join(dir, row.file), row.at)
			c = opened(t, dir)
			var mismatch *ChecksumError
			if _, err := c.ReadAt(make([]byte, RegionSize), 0); !errors.As(err, &mismatch) {
				t.Fatalf("the read gave %v", err)
			}
			if bad, err := c.Verify(0); err != nil || !slices.Equal(bad, []int64{row.block}) || !slices.Equal(bad, mismatch.Offsets) {
				t.Fatalf("Verify found %v and the read %v: %v", bad, mismatch.Offsets, err)
			}
			must(t, c.Discard(hole, BlockSize))
			write(t, c, written, filled(1, 1))
			wantContent(t, c, 0, slices.Concat(filled(8, 1), filled(RegionBlocks-8, 0)))
		})
	}
}

func TestDamagedFiles(t *testing.T) {
	for name, damage := range map[string]func(dir string){
		"both slots":   func(dir string) { flipBit(t, dir+"/header", 30); flipBit(t, dir+"/header", slotSize+30) },
		"empty header": func(dir string) { must(t, os.Truncate(dir+"/header", 0)) },
		"short data":   func(dir string) { must(t, os.Truncate(dir+"/data", BlockSize)) },
		"no checksums": func(dir string) { must(t, os.Remove(dir+"/sums")) },
	} {
		c, dir := created(t, RegionSize)
		must(t, c.Close())
		damage(dir)
		if _, err := Open(dir); !errors.Is(err, ErrDamaged) || errors.Is(err, fs.ErrNotExist) {
			t.Errorf("%s: %v", name, err)
		}
	}
	for slot := range int64(2) {
		c, dir := created(t, RegionSize)
		must(t, errors.Join(c.Promise(9), c.Close()))
		flipBit(t, dir+"/header", slot*slotSize+30)
		if epoch := opened(t, dir).Meta().Epoch; epoch != 9 {
			t.Errorf("damage to slot %d took the promise back to %d", slot, epoch)
		}
	}
}

func TestViewsKeepTheirContentWhileTheCopyChanges(t *testing.T) {
	const size = 2*RegionSize + 8*BlockSize
	c, _ := created(t, size)
	random := rand.New(rand.NewPCG(1, 2))
	content := make([]byte, size)
	var readers sync.WaitGroup
	done := make(chan struct{})
	defer func() { close(done); readers.Wait() }()
	for round := range 3 {
		for range 40 {
			off := random.Int64N(size/BlockSize) * BlockSize
			p := filled(int(min(1+random.Int64N(150), (size-off)/BlockSize)), byte(random.IntN(4)))
			if copy(content[off:], p); p[0] == 0 {
				must(t, c.Discard(off, int64(len(p))))
			} else {
				write(t, c, off, p)
			}
		}
		view, err := c.Freeze()
		must(t, err)
		want := slices.Clone(content)
		digests, err := c.Digests(0, 3)
		must(t, err)
		check := func() {
			got := make([]byte, size)
			_, readErr := view.ReadAt(got, 0)
			frozen, digestErr := view.Digests(0, 3)
			if err := errors.Join(readErr, digestErr); err != nil || !slices.Equal(got, want) || !slices.Equal(frozen, digests) {
				t.Errorf("view %d has changed: %v", round, err)
			}
		}
		readers.Go(func() {
			check()
			<-done
			check()
		})
	}
	wantContent(t, c, 0, content)
	must(t, errors.Join(c.Grow(4*RegionSize), c.Discard(0, 4*RegionSize)))
	write(t, c, size-BlockSize, filled(2, 9))
}

func TestTheLargestVolumeCostsLittle(t *testing.T) {
	heap := func() int64 {
		var stats runtime.MemStats
		runtime.GC()
		runtime.ReadMemStats(&stats)
		return int64(stats.HeapAlloc)
	}
	before := heap()
	c, _ := created(t, MaxSize)
	view, err := c.Freeze()
	must(t, err)
	for off := int64(0); off < MaxSize; off += MaxSize / 64 {
		write(t, c, off, filled(16, 1))
	}
	digests, err := c.Digests(0, Regions(MaxSize))
	must(t, err)
	if used := len(slices.DeleteFunc(digests, func(d uint64) bool { return d == 0 })); used != 64 {
		t.Errorf("%d regions have content", used)
	}
	if grown := heap() - before; grown > 1<<20 {
		t.Errorf("the copy takes %d bytes of heap", grown)
	}
	must(t, errors.Join(view.Close(), c.Flush()))
	full, err := c.Usage()
	must(t, errors.Join(err, c.Discard(0, MaxSize), c.Flush()))
	if empty, err := c.Usage(); err != nil || full < 4<<20 || full > 8<<20 || empty > full-3<<20 {
		t.Errorf("the copy took %d bytes, and %d after the discard: %v", full, empty, err)
	}
}
