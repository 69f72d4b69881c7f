package store

import (
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"syscall"
	"testing"
	"testing/synctest"
	"time"
)

// workload makes random calls and knows what each block may hold after a power cut. A block's content is one byte,
// repeated, so that a torn block can be judged sector by sector.
type workload struct {
	random   *rand.Rand
	possible map[int64][]byte // by offset: the flushed content, and each content written since
	known    Meta             // what the calls that succeeded have made durable
	content  byte
}

// someRange stays near the borders of regions, where ranges overlap and are split.
func (w *workload) someRange() (off int64, blocks int) {
	off = w.random.Int64N(Regions(w.known.Size))*RegionSize + w.random.Int64N(8)*BlockSize - 4*BlockSize
	off = max(off, 0)
	return off, int(min(1+w.random.Int64N(5), (w.known.Size-off)/BlockSize))
}

func (w *workload) expect(off int64, blocks int, content byte) {
	for _, at := range blockOffsets(off, int64(blocks)*BlockSize) {
		if w.possible[at] == nil {
			w.possible[at] = []byte{0}
		}
		w.possible[at] = append(w.possible[at], content)
	}
}

func (w *workload) step(c *Copy) (err error) {
	switch n := w.random.IntN(20); {
	case n < 9:
		off, blocks := w.someRange()
		w.content = w.content%255 + 1
		w.expect(off, blocks, w.content)
		_, err = c.WriteAt(filled(blocks, w.content), off)
	case n < 11:
		off, blocks := w.someRange()
		w.expect(off, blocks, 0)
		err = c.Discard(off, int64(blocks)*BlockSize)
	case n < 15:
		if err = c.Flush(); err == nil {
			for at, contents := range w.possible {
				w.possible[at] = contents[len(contents)-1:]
			}
		}
	case n < 18:
		time.Sleep(settleAfter)
		synctest.Wait()
		err = c.Err()
	case n < 19:
		if err = c.PromiseWithNote(w.known.Epoch+1, fmt.Sprint(w.known.Epoch+1)); err == nil {
			w.known.Epoch++
		}
	default:
		if err = c.Grow(w.known.Size + RegionSize/4); err == nil {
			w.known.Size += RegionSize / 4
		}
	}
	return err
}

// check compares a reopened copy with what is possible, and makes every block whole again.
func (w *workload) check(t *testing.T, c *Copy) {
	meta := c.Meta()
	if meta.Epoch < w.known.Epoch || meta.Size < w.known.Size || meta.Note != fmt.Sprint(meta.Epoch) {
		t.Fatalf("the copy has %+v, after %+v", meta, w.known)
	}
	w.known = meta
	for region := range Regions(meta.Size) {
		if bad, err := c.Verify(region); err != nil || bad != nil {
			t.Fatalf("region %d has bad blocks %v: %v", region, bad, err)
		}
	}
	block := make([]byte, BlockSize)
	for _, at := range slices.Sorted(maps.Keys(w.possible)) {
		_, err := c.ReadAt(block, at)
		must(t, err)
		for s := 0; s < BlockSize; s += sector {
			if !slices.Contains(w.possible[at], block[s]) {
				t.Fatalf("the block at %d holds %d, and only %v are possible", at, block[s], w.possible[at])
			}
		}
		w.possible[at] = []byte{block[0]}
		if Checksum(block) != Checksum(filled(1, block[0])) {
			write(t, c, at, filled(1, block[0]))
		}
	}
	must(t, c.Flush())
}

func TestPowerCutAtAnyInstant(t *testing.T) {
	for seed := range uint64(60) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				meta := Meta{Size: 2*RegionSize + 16*BlockSize, Note: "0"}
				w := &workload{random: rand.New(rand.NewPCG(seed, 0)), possible: map[int64][]byte{}, known: meta}
				d := newSimDisk(meta)
				c := d.open(t)
				for range 10 {
					d.failAfter(w.random.IntN(60))
					var err error
					for err == nil {
						err = w.step(c)
					}
					wantError(t, err, errPowerOff)
					abandon(c)
					if w.random.IntN(4) > 0 { // otherwise only the process died, and the power fails later
						d.cutPower(w.random)
					}
					d.failAfter(w.random.IntN(12)) // the power fails again during recovery, or just after it
					if c, err := d.tryOpen(); err == nil {
						abandon(c)
					} else {
						wantError(t, err, errPowerOff)
					}
					d.cutPower(w.random)
					c = d.open(t)
					w.check(t, c)
				}
			})
		})
	}
}

func TestIntentMapIsBounded(t *testing.T) {
	const regions = maxIntent + 100
	d := newSimDisk(Meta{Size: 2 * regions * RegionSize})
	c := d.open(t)
	last := func(i int64) int64 { return (2*i+1)*RegionSize - BlockSize }
	for i := range int64(regions) {
		write(t, c, last(i), filled(1, byte(i)|1))
		if len(c.intent) > maxIntent {
			t.Fatalf("the map has %d regions", len(c.intent))
		}
	}
	must(t, c.Flush())
	abandon(c)
	for s, contents := range d.sums.history { // no checksum that was not flushed survives
		d.sums.set(s, contents[0])
	}
	c = d.open(t)
	for i := range int64(regions) {
		wantContent(t, c, last(i), filled(1, byte(i)|1))
	}
}

func TestSyncsPerFlush(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := newSimDisk(Meta{Size: 1 << 30})
		c := d.open(t)
		commit := func(i int) {
			write(t, c, int64(i)*BlockSize, filled(2, 1))
			write(t, c, 100*RegionSize, filled(1, 2))
			must(t, c.Flush())
			must(t, c.Flush())
			time.Sleep(10 * time.Second)
			synctest.Wait()
		}
		commit(0)
		before := d.syncCount()
		for i := range 100 {
			commit(i)
		}
		if got := d.syncCount() - before; got != 100 {
			t.Errorf("100 commits took %d syncs", got)
		}
		time.Sleep(2 * settleAfter)
		synctest.Wait()
		if h, err := readHeader(d.header); err != nil || len(h.intent) != 0 || c.timer != nil {
			t.Errorf("an idle copy still has the regions %v in its map, or a timer: %v", h.intent, err)
		}
	})
}

func TestAFullDiskLosesNothing(t *testing.T) {
	for room := 0; room < 80; room += 3 {
		d := newSimDisk(Meta{Size: 2 * RegionSize})
		c := d.open(t)
		const off = RegionSize - 6*BlockSize
		write(t, c, off, filled(2, 1))
		must(t, c.Discard(off+2*BlockSize, 4*BlockSize))
		view, err := c.Freeze()
		must(t, err)

		d.room = room
		_, err = c.WriteAt(filled(16, 2), off+2*BlockSize)
		wantError(t, err, ErrFull)
		d.room = 0
		_, err = view.ReadAt(filled(1, 0), off)
		wantError(t, err, ErrViewLost)
		_, err = c.ReadAt(filled(18, 0), off)
		must(t, errors.Join(err, c.Flush(), c.Promise(7), c.Discard(off+BlockSize, BlockSize), c.Close()))

		c = d.open(t)
		wantContent(t, c, off, slices.Concat(filled(1, 1), filled(1, 0)))
		d.room = -1
		write(t, c, off, filled(18, 3))
		wantContent(t, c, off, filled(18, 3))
	}
}

func TestAFailedFlushIsNotForgotten(t *testing.T) {
	d := newSimDisk(Meta{Size: RegionSize})
	c := d.open(t)
	write(t, c, 0, filled(1, 1))
	d.syncError = syscall.EIO
	wantError(t, c.Flush(), ErrFailed)
	wantError(t, c.Flush(), ErrFailed)
	wantError(t, c.Promise(1), ErrFailed)
	_, err := c.ReadAt(filled(1, 0), 0)
	wantError(t, err, ErrFailed)
}

func TestABadSectorCanBeRepaired(t *testing.T) {
	d := newSimDisk(Meta{Size: RegionSize})
	c := d.open(t)
	write(t, c, 0, filled(3, 1))
	must(t, c.Flush())
	abandon(c)
	d.data.badSectors[BlockSize/sector] = true
	c = d.open(t)
	_, err := c.ReadAt(filled(3, 0), 0)
	wantError(t, err, ErrChecksum)
	if bad, err := c.Verify(0); err != nil || !slices.Equal(bad, []int64{BlockSize}) {
		t.Fatalf("bad blocks %v: %v", bad, err)
	}
	write(t, c, BlockSize, filled(1, 1))
	wantContent(t, c, 0, filled(3, 1))
}

func TestALostBlockStaysLostAfterACrash(t *testing.T) {
	d := newSimDisk(Meta{Size: RegionSize})
	c := d.open(t)
	write(t, c, 0, filled(2, 1))
	must(t, errors.Join(c.SetChecksum(BlockSize, 42), c.Flush()))
	for range 2 {
		_, err := c.ReadAt(filled(1, 0), BlockSize)
		wantError(t, err, ErrChecksum)
		if sums, err := c.Checksums(0); err != nil || sums[1] != 42 {
			t.Fatalf("the checksums are %v: %v", sums[:2], err)
		}
		abandon(c)
		d.cutPower(rand.New(rand.NewPCG(1, 1)))
		c = d.open(t)
	}
}
