package engine_test

import (
	"bytes"
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/atollhq/atoll/pkg/volume/engine"
	"github.com/atollhq/atoll/pkg/volume/peer"
	"github.com/atollhq/atoll/pkg/volume/record"
	"github.com/atollhq/atoll/pkg/volume/store"
)

const size = 2*store.RegionSize + 5*block

func blocks(n int, fill byte) []byte { return bytes.Repeat([]byte{fill}, n*block) }

func commit(o *owner, p []byte, off int64) error {
	if _, err := o.WriteAt(p, off); err != nil {
		return err
	}
	return o.Flush()
}

func expect(t *testing.T, o *owner, want []byte, off int64) {
	t.Helper()
	got := make([]byte, len(want))
	_, err := o.ReadAt(got, off)
	must(t, err)
	if !bytes.Equal(got, want) {
		t.Fatalf("%d bytes at %d begin with %d, and differ from those that begin with %d", len(got), off, got[0], want[0])
	}
}

func background(f func() error) <-chan error {
	done := make(chan error, 1)
	go func() { done <- f() }()
	return done
}

func stillWaits(t *testing.T, done <-chan error) {
	t.Helper()
	select {
	case err := <-done:
		t.Fatalf("the commit returned %v instead of waiting", err)
	case <-time.After(100 * time.Millisecond):
	}
}

func result(t *testing.T, done <-chan error) error {
	t.Helper()
	select {
	case err := <-done:
		return err
	case <-time.After(longWait):
		t.Fatal("the call still waits")
		return nil
	}
}

// threeCopies returns a site whose volume is served by a.
func threeCopies(t *testing.T) (*site, *owner) {
	t.Parallel()
	s := newSite(t, size, false, "a", "b", "c")
	a := s.start("a")
	s.untilCurrent(a, 3)
	return s, a
}

func TestACommitIsOnEveryCopy(t *testing.T) {
	s, a := threeCopies(t)
	must(t, commit(a, blocks(300, 1), store.RegionSize-block))
	must(t, a.Discard(store.RegionSize, 2*block))
	must(t, a.Flush())
	flushes := s.nodes["b"].disk.flushes.Load()
	must(t, a.Flush())
	if s.nodes["b"].disk.flushes.Load() != flushes {
		t.Error("a flush with nothing written reached a disk")
	}
	for name := range s.nodes {
		s.powerOff(name)
		s.powerOn(name)
	}
	s.sameData()
	expect(t, s.start("c"), slices.Concat(blocks(1, 1), blocks(2, 0), blocks(297, 1)), store.RegionSize-block)
}

func TestBadRangesAreRefused(t *testing.T) {
	s, a := threeCopies(t)
	for _, r := range [][2]int64{{1, block}, {0, 512}, {-block, block}, {size, block}, {1 << 62, block}} {
		_, readErr := a.ReadAt(make([]byte, r[1]), r[0])
		_, writeErr := a.WriteAt(make([]byte, r[1]), r[0])
		for _, err := range []error{readErr, writeErr, a.Discard(r[0], r[1])} {
			if !errors.Is(err, store.ErrRange) {
				t.Errorf("%v: %v", r, err)
			}
		}
	}
	s.untilCurrent(a, 3)
}

func TestAReturningCopyGetsOnlyTheChangedBlocks(t *testing.T) {
	s, a := threeCopies(t)
	must(t, commit(a, blocks(1000, 1), 0))
	s.nodes["c"].cut.Store(true)
	must(t, commit(a, blocks(3, 2), 10*block))
	if r := s.stored(); r.IsCurrent("c") {
		t.Fatalf("acknowledged without c while the record lists it: %+v", r)
	}
	must(t, commit(a, blocks(2, 3), size-2*block))
	must(t, a.Discard(500*block, 100*block))
	s.nodes["c"].cut.Store(false)
	if sent := s.untilCurrent(a, 3).Copies[2].SentBytes; sent != 5*block {
		t.Errorf("sent %d bytes for 5 blocks", sent)
	}
	s.sameData()
}

func TestABlankDiskIsRefilledAtTheSetRate(t *testing.T) {
	t.Parallel()
	s := newSite(t, size, false, "a", "b", "c")
	s.refill = engine.NewLimiter(4 << 20)
	a := s.start("a")
	must(t, commit(a, blocks(512, 1), store.RegionSize))
	s.untilCurrent(a, 3)
	began := time.Now()
	s.replaceDisk("b")
	must(t, commit(a, blocks(1, 2), 0))
	if sent := s.untilCurrent(a, 3).Copies[1].SentBytes; sent < 512*block || sent > 513*block {
		t.Errorf("sent %d bytes for 513 blocks", sent)
	}
	if took := time.Since(began); took < 300*time.Millisecond {
		t.Errorf("2 MiB at 4 MiB/s took only %v", took)
	}
	s.sameData()
}

func TestWritesWaitForASecondCopy(t *testing.T) {
	s, a := threeCopies(t)
	must(t, commit(a, blocks(1, 1), 0))
	_, err := a.WriteAt(blocks(20, 2), block)
	must(t, err)
	s.powerOff("b")
	s.powerOff("c")
	done := background(a.Flush)
	s.untilReason(a, engine.TooFewCopies, "b", "c")
	stillWaits(t, done)
	expect(t, a, blocks(1, 1), 0)
	s.powerOn("c")
	must(t, result(t, done))

	s.powerOff("a")
	s.powerOn("b")
	expect(t, s.start("b"), blocks(20, 2), block)
}

func TestACopyIsWaitedForUntilTheRecordIsWithoutIt(t *testing.T) {
	s, a := threeCopies(t)
	s.datastoreDown.Store(true)
	must(t, commit(a, blocks(1, 1), 0))
	s.powerOff("c")
	done := background(func() error { return commit(a, blocks(1, 2), 0) })
	s.untilReason(a, engine.NoDatastore)
	stillWaits(t, done)
	s.datastoreDown.Store(false)
	must(t, result(t, done))
}

func TestAPausedOwnerIsFenced(t *testing.T) {
	s, a := threeCopies(t)
	must(t, commit(a, blocks(1, 1), 0))
	s.nodes["a"].paused.Store(true)
	b := s.start("b")
	must(t, commit(b, blocks(1, 2), block))
	done := background(func() error { return commit(a, blocks(2, 3), 0) })
	stillWaits(t, done)
	s.nodes["a"].paused.Store(false)
	if err := result(t, done); !errors.Is(err, engine.ErrFenced) {
		t.Fatalf("the old owner's commit returned %v", err)
	}
	if <-a.done; !errors.Is(a.err, engine.ErrFenced) {
		t.Errorf("Run returned %v", a.err)
	}
	s.untilCurrent(b, 3)
	expect(t, b, slices.Concat(blocks(1, 1), blocks(1, 2)), 0)
	s.sameData()
}

// staleC commits a block that c does not get.
func staleC(t *testing.T, s *site, a *owner) {
	s.powerOff("c")
	must(t, commit(a, blocks(1, 7), 0))
	s.powerOff("a")
	s.powerOn("c")
}

func TestFailoverRefusesStaleAndBlankCopies(t *testing.T) {
	s, a := threeCopies(t)
	staleC(t, s, a)
	s.replaceDisk("b")
	swaps := s.swaps.Load()
	c := s.start("c")
	s.untilReason(c, engine.NoCurrentCopy, "a")
	if n := s.swaps.Load() - swaps; n != 1 {
		t.Errorf("%d changes of the record while only the owner changed", n)
	}
	s.powerOn("a")
	expect(t, c, blocks(1, 7), 0)
	s.untilCurrent(c, 3)
	s.sameData()
}

func TestARestoredRecordIsNotBelieved(t *testing.T) {
	for name, restore := range map[string]func(record.Record) record.Record{
		"marked":   record.Record.Restored,
		"unmarked": func(r record.Record) record.Record { return r },
	} {
		t.Run(name, func(t *testing.T) {
			s, a := threeCopies(t)
			snapshot := s.stored()
			s.change(func(r record.Record) (record.Record, error) { return r.Grow(2 * size) })
			s.until(a, "grew", func(state engine.State) bool { return state.Size == 2*size })
			staleC(t, s, a)
			s.change(func(record.Record) (record.Record, error) { return restore(snapshot), nil })
			c := s.start("c")
			s.untilReason(c, engine.Unverified, "a")
			s.powerOn("a")
			if state := s.untilCurrent(c, 3); state.Size != 2*size {
				t.Errorf("the volume shrank to %d", state.Size)
			}
			expect(t, c, blocks(1, 7), 0)
			s.sameData()
		})
	}
}

func TestGoingOnAlone(t *testing.T) {
	t.Parallel()
	s := newSite(t, size, true, "a", "b", "c")
	a := s.start("a")
	s.untilCurrent(a, 3)
	s.powerOff("c")
	s.until(a, "prepared to go on alone", func(state engine.State) bool { return state.Alone && state.Phase == engine.Serving })
	s.untilCurrent(a, 2)
	s.datastoreDown.Store(true)
	s.powerOff("b")
	must(t, result(t, background(func() error { return commit(a, blocks(1, 1), 0) })))

	// The two others are a majority again, but must not take over.
	s.powerOff("a")
	s.powerOn("b")
	s.powerOn("c")
	s.datastoreDown.Store(false)
	b := s.start("b")
	s.untilReason(b, engine.NoCurrentCopy, "a")
	s.powerOn("a")
	expect(t, b, blocks(1, 1), 0)
	s.until(b, "had three copies again", func(engine.State) bool { return len(s.stored().Current) == 3 })
}

func TestOneServerGainsCopies(t *testing.T) {
	t.Parallel()
	s := newSite(t, size, false, "a")
	a := s.start("a")
	must(t, commit(a, blocks(100, 1), 0))
	s.powerOff("b")
	s.change(func(r record.Record) (record.Record, error) { return r.Place("b") })
	must(t, result(t, background(func() error { return commit(a, blocks(1, 2), 0) })))
	s.powerOn("b")
	s.change(func(r record.Record) (record.Record, error) { return r.Place("c") })
	s.untilCurrent(a, 3)
	s.sameData()
	if r := s.stored(); r.MinCopies() != 2 {
		t.Errorf("one copy is still enough: %+v", r)
	}

	// The owner needs no copy of its own.
	s.change(func(r record.Record) (record.Record, error) { return r.Unplace("a") })
	s.untilCurrent(a, 2)
	must(t, commit(a, blocks(1, 3), 0))
	expect(t, a, blocks(1, 3), 0)
	s.sameData()
}

func TestTheLastSurvivor(t *testing.T) {
	for survivor, want := range map[string]record.Survival{"b": record.Complete, "c": record.Behind} {
		t.Run(survivor, func(t *testing.T) {
			s, a := threeCopies(t)
			must(t, commit(a, blocks(1, 6), 0))
			staleC(t, s, a)
			s.change(func(r record.Record) (record.Record, error) {
				r, got := r.Recover(survivor, peer.MarksOf(s.nodes[survivor].disk.Meta()))
				if got != want {
					t.Errorf("the copy is called %s", got)
				}
				return r, r.Validate()
			})
			o := s.start(survivor)
			expect(t, o, blocks(1, map[string]byte{"b": 7, "c": 6}[survivor]), 0)
			must(t, commit(o, blocks(1, 8), 0))
		})
	}
}

func TestTheSurvivorsWritesOutliveTheReturnOfTheOthers(t *testing.T) {
	s, a := threeCopies(t)
	survivorsRecord := s.stored()
	s.nodes["c"].cut.Store(true)
	for _, name := range []string{"b", "a", "b", "a"} {
		a.close()
		a = s.start(name)
		must(t, commit(a, blocks(1, 1), 0))
	}
	a.close()
	s.nodes["c"].cut.Store(false)
	s.change(func(record.Record) (record.Record, error) {
		r, _ := survivorsRecord.Recover("c", peer.MarksOf(s.nodes["c"].disk.Meta()))
		return r, nil
	})
	c := s.start("c")
	must(t, commit(c, blocks(1, 2), 0))
	s.change(func(r record.Record) (record.Record, error) { return r.Place("a") })
	s.untilCurrent(c, 2)
	expect(t, c, blocks(1, 2), 0)
	s.sameData()
}

func TestLosingEveryCopyFailsOnlyUnflushedWrites(t *testing.T) {
	t.Parallel()
	s := newSite(t, size, false, "b", "c")
	a := s.start("a")
	must(t, commit(a, blocks(1, 1), 0))
	s.powerOff("b")
	s.powerOff("c")
	s.untilReason(a, engine.NoCurrentCopy, "b", "c")
	s.powerOn("b")
	s.powerOn("c")
	expect(t, a, blocks(1, 1), 0)

	_, err := a.WriteAt(blocks(1, 2), 0)
	must(t, err)
	s.powerOff("b")
	s.powerOff("c")
	if err := result(t, background(a.Flush)); !errors.Is(err, engine.ErrWritesLost) {
		t.Errorf("the flush returned %v", err)
	}
}

func TestGrowthReachesACopyThatWasAway(t *testing.T) {
	s, a := threeCopies(t)
	s.powerOff("b")
	s.change(func(r record.Record) (record.Record, error) { return r.Grow(2 * size) })
	s.until(a, "grew", func(state engine.State) bool { return state.Size == 2*size })
	must(t, commit(a, blocks(1, 1), 2*size-block))
	s.powerOn("b")
	s.untilCurrent(a, 3)
	s.sameData()
}

func TestAFullDisk(t *testing.T) {
	for i, name := range []string{"a", "b"} {
		t.Run("on "+name, func(t *testing.T) {
			s, a := threeCopies(t)
			s.nodes[name].full.Store(true)
			must(t, commit(a, blocks(1, 1), 0))
			expect(t, a, blocks(1, 1), 0)
			s.until(a, "named the full disk", func(state engine.State) bool { return state.Copies[i].Health == engine.Full })
			s.nodes[name].full.Store(false)
			s.untilCurrent(a, 3)
			s.sameData()
		})
	}
	t.Run("on all", func(t *testing.T) {
		s, a := threeCopies(t)
		for _, n := range s.nodes {
			n.full.Store(true)
		}
		done := background(func() error { return commit(a, blocks(1, 1), 0) })
		s.untilReason(a, engine.DiskFull)
		stillWaits(t, done)
		for _, n := range s.nodes {
			n.full.Store(false)
		}
		must(t, result(t, done))
		s.untilCurrent(a, 3)
		s.sameData()
	})
}

func TestBadBlocksAreRepaired(t *testing.T) {
	s, a := threeCopies(t)
	must(t, commit(a, blocks(10, 1), 0))
	s.flipBit("a", 2*block)
	s.flipBit("b", 2*block)
	expect(t, a, blocks(10, 1), 0)
	_, err := s.nodes["a"].disk.ReadAt(blocks(10, 0), 0)
	must(t, err)

	s.flipBit("a", 0)
	s.flipBit("c", 5*block)
	must(t, a.Scrub(t.Context()))
	s.sameData()
	if state := a.State(); state.RepairedBlocks != 4 || state.LostBlocks != 0 {
		t.Errorf("after four repairs: %+v", state)
	}
}

func TestAScrubOutvotesACopyThatAgreesWithItself(t *testing.T) {
	s, a := threeCopies(t)
	must(t, commit(a, blocks(3, 1), 0))
	_, err := s.nodes["a"].disk.WriteAt(blocks(1, 9), block)
	must(t, err)
	must(t, a.Scrub(t.Context()))
	expect(t, a, blocks(3, 1), 0)
	s.untilCurrent(a, 3)
	s.sameData()
}

func TestAHalfResyncedCopyIsNoSurvivor(t *testing.T) {
	t.Parallel()
	s := newSite(t, size, false, "a", "b", "c")
	s.refill = engine.NewLimiter(1)
	a := s.start("a")
	s.untilCurrent(a, 3)
	s.powerOff("c")
	must(t, commit(a, blocks(500, 1), 0))
	s.until(a, "missed c", func(state engine.State) bool { return state.Copies[2].Health == engine.Unreachable })
	s.powerOn("c")
	s.until(a, "began a resync", func(state engine.State) bool { return state.Copies[2].Health == engine.Syncing })
	if _, got := s.stored().Recover("c", peer.MarksOf(s.nodes["c"].disk.Meta())); got != record.Damaged {
		t.Errorf("the copy is called %s", got)
	}
}

func TestALostBlockIsNeverRead(t *testing.T) {
	s, a := threeCopies(t)
	must(t, commit(a, blocks(3, 1), 0))
	s.powerOff("c")
	must(t, commit(a, blocks(3, 2), 0))
	s.flipBit("a", block)
	s.flipBit("b", block)
	s.powerOn("c")
	s.untilCurrent(a, 3)
	if _, err := a.ReadAt(blocks(3, 0), 0); !errors.Is(err, store.ErrChecksum) {
		t.Errorf("the read returned %v", err)
	}
	if err := a.Scrub(t.Context()); !errors.Is(err, store.ErrChecksum) || a.State().LostBlocks != 1 {
		t.Errorf("the scrub returned %v with %+v", err, a.State())
	}
	expect(t, a, blocks(1, 2), 2*block)
	must(t, commit(a, blocks(1, 3), block))
	must(t, a.Scrub(t.Context()))
	s.sameData()
}

func TestAFrozenViewKeepsItsContent(t *testing.T) {
	_, a := threeCopies(t)
	must(t, commit(a, blocks(1, 1), 0))
	view, err := a.Freeze(t.Context())
	must(t, err)
	must(t, commit(a, blocks(1, 2), 0))
	got := blocks(1, 0)
	_, err = view.ReadAt(got, 0)
	must(t, errors.Join(err, view.Close()))
	if !bytes.Equal(got, blocks(1, 1)) {
		t.Error("the view shows a later write")
	}
}

func TestClosingEndsWaitingCalls(t *testing.T) {
	s, a := threeCopies(t)
	s.powerOff("b")
	s.powerOff("c")
	done := background(func() error { return commit(a, blocks(1, 1), 0) })
	stillWaits(t, done)
	a.close()
	if err := result(t, done); !errors.Is(err, engine.ErrClosed) || a.err != nil {
		t.Errorf("the commit returned %v, and Run %v", err, a.err)
	}
}

// BenchmarkCommit writes four blocks and flushes, with three copies on one disk. Allocations include the two hosts'.
func BenchmarkCommit(b *testing.B) {
	s := newSite(b, size, false, "a", "b", "c")
	for _, n := range s.nodes {
		n.disk.undo = nil
	}
	a := s.start("a")
	s.untilCurrent(a, 3)
	data := blocks(4, 1)
	b.ReportAllocs()
	for b.Loop() {
		must(b, commit(a, data, 0))
	}
}
