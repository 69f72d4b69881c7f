// Package engine makes the copies of a replicated volume one block device, on the node that owns the volume.
//
// A flush returns when every copy that the volume's record lists as current has all earlier writes on disk. While that
// is impossible, I/O waits instead of failing; State says what for. I/O fails only once the engine has stopped, or for
// a block that no copy can read. The protocol and its reasons are in ../DESIGN.md.
package engine

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"log/slog"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/time/rate"

	"github.com/atollhq/atoll/internal/loop"
	"github.com/atollhq/atoll/pkg/volume/peer"
	"github.com/atollhq/atoll/pkg/volume/record"
)

const (
	// DefaultRefillRate is in bytes per second. It leaves most of a gigabit LAN and of a flash disk to applications.
	DefaultRefillRate = 16 << 20
	// DefaultTimeout is how long a second copy's node may be silent, and how long a slow third copy may delay commits.
	DefaultTimeout = 4 * time.Second
)

var (
	// ErrFenced means that the volume has another owner or engine.
	ErrFenced = errors.New("another engine has taken over the volume")
	// ErrWritesLost means that no copy in reach has the writes since the last flush, as after a power cut.
	ErrWritesLost = errors.New("the copies that had the volume's unflushed writes are out of reach")
	// ErrClosed means that the context of Run has ended.
	ErrClosed = errors.New("the volume is closed")
)

// Config is what an engine needs.
type Config struct {
	// Record must name Node as the owner.
	Record record.Record
	Node   string
	// Host has this node's copy, if there is one.
	Host *peer.Host
	// Dial returns an authenticated connection to another node's host.
	Dial func(ctx context.Context, node string) (net.Conn, error)
	// Answers reports, within a fraction of Timeout, whether the kernel of a node answers. If it is nil, all do.
	Answers func(ctx context.Context, node string) bool
	// GivenUp reports whether the site takes a node for dead. Opening then waits for its copy only if it needs it.
	GivenUp func(node string) bool
	// Swap stores next if the stored record equals old, and otherwise returns the stored one with record.ErrConflict.
	// If next equals old it only compares. After any other error the swap may or may not take effect.
	Swap func(ctx context.Context, old, next record.Record) (record.Record, error)
	// Changed, if set, is called when State may have changed. It must neither block nor call the engine.
	Changed func()
	// Refill paces resyncs and scrubs that no write is waiting for. nil is no limit.
	Refill *Limiter
	// Timeout replaces DefaultTimeout. Pauses between attempts scale with it.
	Timeout time.Duration
	Log     *slog.Logger
}

// Limiter paces the background work of all volumes that share it.
type Limiter = rate.Limiter

// NewLimiter returns a limiter for Config.Refill.
func NewLimiter(bytesPerSecond int64) *Limiter {
	return rate.NewLimiter(rate.Limit(bytesPerSecond), chunkSize)
}

// Engine is the owner's side of one volume. Its methods may be called concurrently.
type Engine struct {
	cfg    Config
	log    *slog.Logger
	writer string        // this engine's name in the record
	wake   chan struct{} // makes Run reconcile
	scrubs chan struct{} // full while a scrub runs

	// tick measures how long a flush waits for one copy; guarded by flushMu. The timer is set again only after it has
	// fired, because setting one for each flush would wake the runtime's poller each time.
	tick *time.Timer

	size    atomic.Int64
	written atomic.Uint64 // counts the writes and discards that have been passed to every link

	// The locks are taken in the order in which they stand here.

	swapMu  sync.Mutex // one swap at a time
	flushMu sync.Mutex // one flush at a time, which covers those that wait behind it
	// order is held while anything changes the copies' content, so that all copies see the same sequence.
	order sync.Mutex

	mu      sync.Mutex
	changed sync.Cond // announces any change of the fields below
	err     error     // why the engine has stopped
	record  record.Record
	stale   bool   // the stored record may differ from record
	claimed bool   // record.Writer has been writer
	epoch   uint64 // the highest that the datastore has granted this engine

	// These slices are replaced, never changed, so the data path uses them without copying.
	links  []*link // receive every write
	synced []*link // those of links that are equal to each other; the local one comes first
	waited []*link // must be alive and flushed for an acknowledgement; includes all that the record may list

	opened  bool   // a set of current copies has been confirmed since the last claim
	settled bool   // waited is exactly what the record lists
	served  bool   // opened has been true
	flushed uint64 // the value of written that has been acknowledged
	full    int    // writes that wait because no copy has space

	obstacle       obstacle              // what the last attempt to open ran into
	copies         map[string]*CopyState // by node
	repaired, lost int64                 // blocks
}

// New returns an engine, which does nothing until Run is called.
func New(cfg Config) *Engine {
	cfg.Timeout = cmp.Or(cfg.Timeout, DefaultTimeout)
	if cfg.Answers == nil {
		cfg.Answers = func(context.Context, string) bool { return true }
	}
	if cfg.GivenUp == nil {
		cfg.GivenUp = func(string) bool { return false }
	}
	e := &Engine{
		cfg: cfg, log: cmp.Or(cfg.Log, slog.New(slog.DiscardHandler)).With("volume", cfg.Record.ID),
		writer: rand.Text(), wake: make(chan struct{}, 1), scrubs: make(chan struct{}, 1),
		record: cfg.Record, copies: map[string]*CopyState{}, tick: time.NewTimer(0),
	}
	e.changed.L = &e.mu
	e.size.Store(cfg.Record.Size)
	return e
}

// Run opens the volume and keeps its copies current. It returns nil when ctx ends, which fails all waiting I/O and
// does not flush. It is called once. Errors: ErrFenced, ErrWritesLost.
func (e *Engine) Run(ctx context.Context) error {
	if err := e.cfg.Record.Validate(); err != nil {
		e.stop(err)
		return err
	}
	ctx, cancel := context.WithCancel(ctx)
	var wg sync.WaitGroup
	wg.Go(func() {
		if e.await(ctx, func() bool { return false }) != nil {
			e.stop(ErrClosed)
			cancel()
		}
	})
	wg.Go(func() { e.scrubRegularly(ctx) })
	for ctx.Err() == nil {
		if links := e.open(ctx); links != nil {
			e.serve(ctx, links)
		}
	}
	wg.Wait()
	cancel()
	if err := e.failure(); !errors.Is(err, ErrClosed) {
		return err
	}
	return nil
}

// Update tells the engine of a record that the node has seen. The record may be out of date, so the engine only takes
// it as a reason to read the stored one.
func (e *Engine) Update(r record.Record) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if !r.Equal(e.record) {
		e.stale = true
		e.notify()
	}
}

// Size returns the volume's size in bytes. It follows the record's once the copies have grown.
func (e *Engine) Size() int64 { return e.size.Load() }

// await waits until done, which is called with mu held, returns true. It fails when ctx ends or the engine stops.
func (e *Engine) await(ctx context.Context, done func() bool) error {
	defer context.AfterFunc(ctx, func() {
		e.mu.Lock()
		defer e.mu.Unlock()
		e.changed.Broadcast()
	})()
	e.mu.Lock()
	defer e.mu.Unlock()
	for e.err == nil && !done() {
		if err := ctx.Err(); err != nil {
			return err
		}
		e.changed.Wait()
	}
	return e.err
}

// update changes the fields that mu guards and announces it.
func (e *Engine) update(change func()) {
	e.mu.Lock()
	defer e.mu.Unlock()
	change()
	e.notify()
}

// notify is called with mu held.
func (e *Engine) notify() {
	e.changed.Broadcast()
	loop.Wake(e.wake)
	if e.cfg.Changed != nil {
		e.cfg.Changed()
	}
}

// stop fails all I/O from now on. The first reason stays.
func (e *Engine) stop(reason error) {
	e.update(func() {
		if e.err != nil {
			return
		}
		e.err = reason
		for _, l := range e.links {
			l.End(peer.ErrEnded)
		}
	})
}

func (e *Engine) failure() error {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.err
}

// writable reports whether a flush could be acknowledged. It is called with mu held.
func (e *Engine) writable() bool {
	return e.opened && !slices.ContainsFunc(e.waited, (*link).ended)
}
