package engine_test

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"os"
	"sync"
	"testing"
	"time"

	"github.com/atollhq/atoll/pkg/volume/engine"
	"github.com/atollhq/atoll/pkg/volume/peer"
	"github.com/atollhq/atoll/pkg/volume/record"
)

const (
	cells   = 48 // blocks under test, spread over the volume
	writers = 3  // per engine; each has its own cells
)

func cellOffset(cell int) int64 { return int64(cell) * (size / block / cells) * block }

// ledger is what the applications on all engines have been told. A version names the content of a cell, and is
// higher for every later engine and every later write.
type ledger struct {
	t *testing.T

	mu        sync.Mutex
	acked     [cells]uint64
	discarded [cells]uint64         // the version of the latest discard, whose content is zeros
	inherited map[int][cells]uint64 // what each engine found
	commits   int
}

func content(cell int, version uint64) []byte {
	return bytes.Repeat(binary.BigEndian.AppendUint64([]byte{0, 0, 0, 0, 0, 0, 0, byte(cell)}, version), block/16)
}

// inherit reads all cells as the given engine finds them, and checks that no acknowledged write is missing.
func (l *ledger) inherit(o *owner, generation int) (data [cells][]byte, ok bool) {
	l.mu.Lock()
	acked := l.acked
	l.mu.Unlock()
	for cell := range cells {
		data[cell] = make([]byte, block)
		if _, err := o.ReadAt(data[cell], cellOffset(cell)); err != nil {
			return data, false
		}
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	var found [cells]uint64
	for cell := range cells {
		found[cell] = binary.BigEndian.Uint64(data[cell][8:])
		if bytes.Equal(data[cell], blocks(1, 0)) {
			found[cell] = l.discarded[cell]
		} else if !bytes.Equal(data[cell], content(cell, found[cell])) {
			l.t.Errorf("engine %d: cell %d holds what nobody wrote there", generation, cell)
		}
		// Earlier engines may have acknowledged more meanwhile. Later ones do not concern this one.
		if l.acked[cell]>>32 < uint64(generation) {
			acked[cell] = l.acked[cell]
		}
		if found[cell] < acked[cell] && acked[cell]>>32 < uint64(generation) {
			l.t.Errorf("engine %d: cell %d has version %x, but %x was acknowledged", generation, cell, found[cell], acked[cell])
		}
	}
	l.inherited[generation] = found
	return data, true
}

func (l *ledger) acknowledge(generation int, versions map[int]uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.commits++
	for cell, version := range versions {
		l.acked[cell] = max(l.acked[cell], version)
		for later, found := range l.inherited {
			if later > generation && found[cell] < version {
				l.t.Errorf("engine %d acknowledged version %x of cell %d, which engine %d lacks", generation, version, cell, later)
			}
		}
	}
}

// work uses an engine until the engine stops.
func (l *ledger) work(o *owner, generation int) {
	data, ok := l.inherit(o, generation)
	if !ok {
		return
	}
	var wg sync.WaitGroup
	for w := range writers {
		wg.Go(func() {
			unflushed, got := map[int]uint64{}, make([]byte, block)
			var err error
			for version := uint64(generation) << 32; err == nil; version++ {
				cell := rand.N(cells/writers)*writers + w
				switch rand.N(10) {
				case 0, 1:
					if err = o.Flush(); err == nil && len(unflushed) > 0 {
						l.acknowledge(generation, unflushed)
						clear(unflushed)
					}
					time.Sleep(rand.N(10 * time.Millisecond))
				case 2, 3:
					if _, err = o.ReadAt(got, cellOffset(cell)); err == nil && !bytes.Equal(got, data[cell]) {
						l.t.Errorf("engine %d: cell %d is not what was last written", generation, cell)
					}
				case 4:
					l.mu.Lock()
					l.discarded[cell] = max(l.discarded[cell], version)
					l.mu.Unlock()
					data[cell], unflushed[cell] = blocks(1, 0), version
					err = o.Discard(cellOffset(cell), block)
				default:
					data[cell], unflushed[cell] = content(cell, version), version
					_, err = o.WriteAt(data[cell], cellOffset(cell))
				}
			}
		})
	}
	wg.Wait()
}

// TestRandomFaults cannot be replayed from a seed, since the goroutines' timing decides. It logs its faults instead.
func TestRandomFaults(t *testing.T) {
	duration := 5 * time.Second
	if os.Getenv("ATOLL_SOAK") != "" {
		duration = 3 * time.Minute
	}
	for _, alone := range []bool{false, true} {
		t.Run(fmt.Sprintf("alone=%v", alone), func(t *testing.T) {
			t.Parallel()
			s := newSite(t, size, alone, "a", "b", "c")
			s.timeout, s.log = 200*time.Millisecond, slog.New(slog.DiscardHandler)
			c := &chaos{site: s, ledger: &ledger{t: t, inherited: map[int][cells]uint64{}}}
			c.takeOver("a")
			s.untilCurrent(c.owner, 3)
			c.snapshot = s.stored()
			s.lostAnswers.Store(15)
			for end := time.Now().Add(duration); time.Now().Before(end) && !t.Failed(); {
				c.step()
				time.Sleep(rand.N(80 * time.Millisecond))
			}
			c.finish()
		})
	}
}

type chaos struct {
	*site
	ledger     *ledger
	owner      *owner
	generation int
	snapshot   record.Record
	faults     []string
}

func (c *chaos) takeOver(name string) {
	c.powerOn(name)
	for _, o := range c.owners() {
		if o.node == name {
			o.close() // a node has one engine for a volume
		}
	}
	c.generation++
	o, generation := c.start(name), c.generation
	c.owner = o
	c.wg.Go(func() { c.ledger.work(o, generation) })
}

func (c *chaos) heal(n *node) {
	n.cut.Store(false)
	n.paused.Store(false)
	n.full.Store(false)
	n.slow.Store(0)
	c.powerOn(n.name)
}

func (c *chaos) step() {
	n := c.nodes[string(rune('a'+rand.N(3)))]
	faults := []struct {
		name   string
		weight int
		inject func()
	}{
		{"heal", 14, func() { c.heal(n); c.datastoreDown.Store(false); c.announce() }},
		{"power off", 2, func() { c.powerOff(n.name) }},
		{"reboot", 3, func() { c.powerOff(n.name); c.powerOn(n.name) }},
		{"power cut everywhere", 1, c.powerCut},
		{"cut", 1, func() { n.cut.Store(true) }},
		{"pause", 1, func() { n.paused.Store(true) }},
		{"fill the disk", 1, func() { n.full.Store(true) }},
		{"slow the disk", 1, func() { n.slow.Store(int64(c.timeout + c.timeout/4)) }},
		{"stop the datastore", 1, func() { c.datastoreDown.Store(true) }},
		{"take over", 3, func() { c.takeOver(n.name) }},
		{"blank", 1, func() { c.blank(n) }},
		{"grow", 1, func() { c.change(func(r record.Record) (record.Record, error) { return r.Grow(r.Size + block) }) }},
		{"snapshot or restore", 1, c.restore},
	}
	for {
		if f := faults[rand.N(len(faults))]; rand.N(14) < f.weight {
			c.faults = append(c.faults, f.name+" "+n.name)
			f.inject()
			break
		}
	}
	if c.owner.State().Phase == engine.Stopped {
		c.takeOver(string(rune('a' + rand.N(3))))
	}
}

func (c *chaos) powerCut() {
	for name := range c.nodes {
		c.powerOff(name)
	}
	for name := range c.nodes {
		c.powerOn(name)
	}
}

// blank replaces a disk only while all three copies are current, because no protocol survives the loss of all.
func (c *chaos) blank(n *node) {
	r := c.stored()
	for _, other := range c.nodes {
		if r.AllowAlone || r.Unverified || other.disk == nil || !r.IsCurrent(other.name) || peer.MarksOf(other.disk.Meta()).Stamp < r.Stamp {
			return
		}
	}
	c.replaceDisk(n.name)
}

func (c *chaos) restore() {
	if rand.N(2) == 0 {
		c.snapshot = c.stored()
		return
	}
	c.change(func(r record.Record) (record.Record, error) {
		restored := c.snapshot.Restored()
		// Nothing that was sent to the datastore before a restore is still on its way after it.
		restored.Generation = r.Generation + 1
		return restored, nil
	})
	c.takeOver(c.stored().Owner)
}

func (c *chaos) finish() {
	c.lostAnswers.Store(0)
	c.datastoreDown.Store(false)
	for _, n := range c.nodes {
		c.heal(n)
	}
	defer func() {
		if c.t.Failed() {
			c.t.Logf("the last faults: %q", c.faults[max(0, len(c.faults)-40):])
		}
	}()
	for _, o := range c.owners() {
		o.close()
	}
	c.powerCut()
	c.timeout = time.Second
	o := c.start("b")
	c.untilCurrent(o, 3)
	if _, ok := c.ledger.inherit(o, c.generation+1); !ok {
		c.t.Error("the last engine cannot read")
	}
	must(c.t, o.Scrub(c.ctx))
	c.sameData()
	c.ledger.mu.Lock()
	defer c.ledger.mu.Unlock()
	c.t.Logf("%d faults and repairs, %d of %d engines opened, %d commits, %d changes of the record",
		len(c.faults), len(c.ledger.inherited), c.generation+1, c.ledger.commits, c.swaps.Load())
}
