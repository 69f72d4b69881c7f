package engine_test

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"math/rand/v2"
	"net"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/atollhq/atoll/internal/checktest"
	"github.com/atollhq/atoll/internal/retry"
	"github.com/atollhq/atoll/pkg/volume/engine"
	"github.com/atollhq/atoll/pkg/volume/peer"
	"github.com/atollhq/atoll/pkg/volume/record"
	"github.com/atollhq/atoll/pkg/volume/store"
)

const (
	volumeID = "sales"
	block    = store.BlockSize
	longWait = time.Minute
)

// site is nodes with real stores and hosts on loopback, and a datastore in memory, all with switches for faults.
type site struct {
	t       testing.TB
	ctx     context.Context
	wg      sync.WaitGroup
	log     *slog.Logger
	nodes   map[string]*node
	timeout time.Duration
	refill  *engine.Limiter

	datastoreDown atomic.Bool
	lostAnswers   atomic.Int64 // percent of swaps that time out and take effect later, or never
	swaps         atomic.Int64 // that changed the record

	mu      sync.Mutex
	record  record.Record
	engines []*owner
}

type node struct {
	name, dir, address string
	host               *peer.Host
	disk               *disk // nil while the node is off

	cut    atomic.Bool // from the other nodes and the datastore
	paused atomic.Bool // as cut, but its timeouts do not run either
	full   atomic.Bool
	slow   atomic.Int64 // how long a flush takes, as a time.Duration

	givenUp atomic.Bool // by the site
}

func (n *node) away() bool { return n.cut.Load() || n.paused.Load() }

// newSite has the nodes a, b and c, and a volume of a's with copies on the placed ones.
func newSite(t testing.TB, size int64, allowAlone bool, placed ...string) *site {
	ctx, cancel := context.WithCancel(context.Background())
	s := &site{t: t, ctx: ctx, nodes: map[string]*node{}, timeout: time.Second}
	s.log = slog.New(slog.NewTextHandler(t.Output(), &slog.HandlerOptions{Level: slog.LevelWarn}))
	var err error
	s.record, err = record.New(volumeID, size, "a", placed, allowAlone)
	must(t, err)
	for _, name := range []string{"a", "b", "c"} {
		listener, err := net.Listen("tcp", "127.0.0.1:0")
		must(t, err)
		n := &node{name: name, dir: t.TempDir(), address: listener.Addr().String(), host: peer.NewHost(name, s.log)}
		s.nodes[name] = n
		s.wg.Go(func() {
			if err := n.host.Serve(ctx, listener); err != nil {
				t.Error(err)
			}
		})
		s.powerOn(name)
	}
	t.Cleanup(func() {
		cancel()
		s.wg.Wait()
		for name := range s.nodes {
			s.powerOff(name)
		}
	})
	return s
}

var must = checktest.NoError

func (s *site) powerOn(name string) {
	n := s.nodes[name]
	if n.disk != nil {
		return
	}
	c, err := store.Open(n.dir)
	if errors.Is(err, os.ErrNotExist) {
		c, err = store.Create(n.dir, store.Meta{Volume: volumeID, Size: s.stored().Size})
	}
	must(s.t, err)
	n.disk = &disk{Copy: c, full: &n.full, slow: &n.slow, undo: map[int64][]byte{}}
	n.host.Add(volumeID, n.disk)
}

// powerOff ends the node's engines and loses a random half of its unflushed blocks.
func (s *site) powerOff(name string) {
	n := s.nodes[name]
	if n.disk == nil {
		return
	}
	for _, o := range s.owners() {
		if o.node == name {
			o.close()
		}
	}
	n.host.Remove(volumeID)
	for off, old := range n.disk.undo {
		if rand.N(2) == 0 {
			_, err := n.disk.Copy.WriteAt(old, off)
			must(s.t, err)
		}
	}
	must(s.t, n.disk.Close())
	n.disk = nil
}

func (s *site) replaceDisk(name string) {
	s.powerOff(name)
	must(s.t, store.Remove(s.nodes[name].dir))
	s.powerOn(name)
}

// flipBit damages a block behind the store's back.
func (s *site) flipBit(name string, off int64) {
	f, err := os.OpenFile(filepath.Join(s.nodes[name].dir, "data"), os.O_RDWR, 0)
	must(s.t, err)
	b := make([]byte, 1)
	_, err = f.ReadAt(b, off+100)
	must(s.t, err)
	b[0] ^= 4
	_, err = f.WriteAt(b, off+100)
	must(s.t, errors.Join(err, f.Close()))
}

// disk remembers what unflushed writes have replaced.
type disk struct {
	*store.Copy
	full    *atomic.Bool
	slow    *atomic.Int64
	flushes atomic.Int64

	mu   sync.Mutex
	undo map[int64][]byte
}

func (d *disk) remember(off, length int64) {
	for end := off + length; off < end && d.undo != nil; off += block {
		old := make([]byte, block)
		if _, err := d.ReadAt(old, off); err == nil && d.undo[off] == nil {
			d.undo[off] = old
		}
	}
}

func (d *disk) WriteAt(p []byte, off int64) (int, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.full.Load() {
		return 0, store.ErrFull
	}
	d.remember(off, int64(len(p)))
	return d.Copy.WriteAt(p, off)
}

func (d *disk) Discard(off, length int64) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.remember(off, length)
	return d.Copy.Discard(off, length)
}

func (d *disk) Flush() error {
	d.flushes.Add(1)
	for began := time.Now(); time.Since(began) < time.Duration(d.slow.Load()); {
		time.Sleep(time.Millisecond)
	}
	d.mu.Lock()
	clear(d.undo)
	d.mu.Unlock()
	return d.Copy.Flush()
}

// cable holds up a connection's bytes while either end is away, as TCP would.
type cable struct {
	net.Conn
	from, to *node
	closed   atomic.Bool
	deadline atomic.Int64
}

func (c *cable) hold(deadline func() bool) error {
	for c.from.away() || c.to.away() {
		if c.closed.Load() {
			return net.ErrClosed
		}
		if !c.from.paused.Load() && deadline() {
			return os.ErrDeadlineExceeded
		}
		time.Sleep(5 * time.Millisecond)
	}
	return nil
}

func (c *cable) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	if err := c.hold(func() bool { return time.Now().UnixNano() > c.deadline.Load() }); err != nil {
		return 0, err
	}
	return n, err
}

func (c *cable) Write(p []byte) (int, error) {
	if err := c.hold(func() bool { return false }); err != nil {
		return 0, err
	}
	return c.Conn.Write(p)
}

func (c *cable) SetReadDeadline(t time.Time) error {
	c.deadline.Store(t.UnixNano())
	return c.Conn.SetReadDeadline(t)
}

func (c *cable) SetDeadline(t time.Time) error {
	return errors.Join(c.SetReadDeadline(t), c.SetWriteDeadline(t))
}

func (c *cable) Close() error {
	c.closed.Store(true)
	return c.Conn.Close()
}

func (s *site) dial(ctx context.Context, from, to *node) (net.Conn, error) {
	if from.away() || to.away() {
		<-ctx.Done()
		return nil, ctx.Err()
	}
	conn, err := new(net.Dialer).DialContext(ctx, "tcp", to.address)
	if err != nil {
		return nil, err
	}
	return &cable{Conn: conn, from: from, to: to}, nil
}

// answers stands for the kernel of to, which goes on answering while its process is paused.
func (s *site) answers(ctx context.Context, from, to *node) bool {
	reachable := func() bool { return !from.cut.Load() && !to.cut.Load() }
	return reachable() || (retry.Sleep(ctx, s.timeout/12) && reachable())
}

func (s *site) stored() record.Record {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.record
}

func (s *site) owners() []*owner {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.engines
}

func (s *site) compareAndSwap(old, next record.Record) (record.Record, error) {
	s.mu.Lock()
	stored := s.record
	if stored.Equal(old) {
		s.record = next
	}
	s.mu.Unlock()
	if !stored.Equal(old) {
		return stored, record.ErrConflict
	}
	if !next.Equal(old) {
		s.swaps.Add(1)
		s.announce()
	}
	return next, nil
}

func (s *site) announce() {
	for _, o := range s.owners() {
		if !s.nodes[o.node].away() {
			o.Update(s.stored())
		}
	}
}

// change is what the site's controller does.
func (s *site) change(transition func(record.Record) (record.Record, error)) {
	for {
		old := s.stored()
		next, err := transition(old)
		must(s.t, err)
		if _, err := s.compareAndSwap(old, next); err == nil {
			return
		}
	}
}

func (s *site) swap(ctx context.Context, from *node, old, next record.Record) (record.Record, error) {
	for from.away() || s.datastoreDown.Load() {
		if ctx.Err() != nil {
			return record.Record{}, ctx.Err()
		}
		time.Sleep(5 * time.Millisecond)
	}
	if rand.N[int64](100) >= s.lostAnswers.Load() {
		return s.compareAndSwap(old, next)
	}
	s.wg.Go(func() {
		time.Sleep(rand.N(s.timeout / 4))
		_, _ = s.compareAndSwap(old, next) // nobody learns the outcome
	})
	return record.Record{}, context.DeadlineExceeded
}

// owner is a running engine.
type owner struct {
	*engine.Engine
	node   string
	cancel func()
	done   chan struct{}
	err    error // of Run
}

func (o *owner) close() {
	o.cancel()
	<-o.done
}

// start hands the volume to a node and starts an engine there.
func (s *site) start(name string) *owner {
	s.change(func(r record.Record) (record.Record, error) { return r.WithOwner(name), nil })
	n := s.nodes[name]
	ctx, cancel := context.WithCancel(s.ctx)
	o := &owner{node: name, cancel: cancel, done: make(chan struct{}), Engine: engine.New(engine.Config{
		Record: s.stored(), Node: name, Host: n.host, Timeout: s.timeout, Refill: s.refill, Log: s.log.With("owner", name),
		Dial:    func(ctx context.Context, to string) (net.Conn, error) { return s.dial(ctx, n, s.nodes[to]) },
		Answers: func(ctx context.Context, to string) bool { return s.answers(ctx, n, s.nodes[to]) },
		GivenUp: func(node string) bool { return s.nodes[node].givenUp.Load() },
		Swap: func(ctx context.Context, old, next record.Record) (record.Record, error) {
			return s.swap(ctx, n, old, next)
		},
	})}
	s.mu.Lock()
	s.engines = append(s.engines, o)
	s.mu.Unlock()
	s.wg.Go(func() {
		defer close(o.done)
		o.err = o.Run(ctx)
	})
	return o
}

// until waits for a state of an engine and returns it.
func (s *site) until(o *owner, what string, reached func(engine.State) bool) engine.State {
	s.t.Helper()
	for deadline := time.Now().Add(longWait); ; time.Sleep(2 * time.Millisecond) {
		state := o.State()
		if reached(state) {
			return state
		}
		if time.Now().After(deadline) || state.Phase == engine.Stopped {
			s.t.Fatalf("never %s: %+v\nrecord: %+v", what, state, s.stored())
		}
	}
}

// untilCurrent waits until the engine serves with exactly n current copies.
func (s *site) untilCurrent(o *owner, n int) engine.State {
	s.t.Helper()
	return s.until(o, "served with enough copies", func(state engine.State) bool {
		current := 0
		for _, c := range state.Copies {
			if c.Health == engine.Current {
				current++
			}
		}
		return state.Phase == engine.Serving && current == n
	})
}

func (s *site) untilReason(o *owner, reason engine.Reason, missing ...string) {
	s.t.Helper()
	s.until(o, "reported "+string(reason), func(state engine.State) bool {
		return state.Reason == reason && slices.Equal(state.Missing, missing)
	})
}

// sameData reads the placed copies directly.
func (s *site) sameData() {
	s.t.Helper()
	var first []byte
	for _, name := range s.stored().Nodes {
		d := s.nodes[name].disk
		data := make([]byte, d.Size())
		_, err := d.ReadAt(data, 0)
		must(s.t, err)
		if first == nil {
			first = data
		} else if !bytes.Equal(data, first) {
			s.t.Fatalf("the copy on %s differs from the first", name)
		}
	}
}
