package engine

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/atollhq/atoll/internal/retry"
	"github.com/atollhq/atoll/pkg/volume/peer"
	"github.com/atollhq/atoll/pkg/volume/record"
	"github.com/atollhq/atoll/pkg/volume/store"
)

// link is one session with one copy. A new session is a new link, of which the engine assumes nothing.
type link struct {
	*peer.Session
	node    string
	welcome peer.Welcome
	// expected is set if the copy was current when the volume was opened. Opening waits for its resync.
	expected bool
	partial  bool // the copy is marked as partial; for the goroutine that admits and resyncs the link

	durable uint64 // the value of Engine.written that the copy has flushed; guarded by Engine.mu
	slow    bool   // the link should leave the record; guarded by Engine.mu
	delays  delays // guarded by Engine.flushMu
}

func (l *link) ended() bool { return l.Err() != nil }

func (l *link) markPartial() error {
	if l.partial {
		return nil
	}
	l.partial = true
	return l.BeginResync()
}

func (e *Engine) isLocal(l *link) bool { return l.node == e.cfg.Node }

func (e *Engine) remote(node string) peer.Remote {
	return peer.Remote{Volume: e.cfg.Record.ID, Node: node, Dial: e.cfg.Dial, Timeout: e.cfg.Timeout}
}

func (e *Engine) probe(ctx context.Context, node string) (peer.Welcome, error) {
	if node == e.cfg.Node {
		return e.cfg.Host.Probe(e.cfg.Record.ID)
	}
	return e.remote(node).Probe(ctx)
}

func (e *Engine) attach(ctx context.Context, node string) (*link, error) {
	e.mu.Lock()
	epoch := e.epoch
	e.mu.Unlock()
	l := &link{node: node}
	var err error
	if node == e.cfg.Node {
		l.Session, l.welcome, err = e.cfg.Host.Attach(e.cfg.Record.ID, epoch)
	} else {
		l.Session, l.welcome, err = e.remote(node).Attach(ctx, epoch)
	}
	if err != nil {
		return nil, err
	}
	l.partial = l.welcome.Marks.Partial
	return l, nil
}

// follow keeps the copy on node up to date until ctx ends. It begins with l, unless that is nil.
func (e *Engine) follow(ctx context.Context, node string, l *link) {
	backoff := retry.Backoff{First: e.cfg.Timeout / 32}
	rests := 0
	for {
		var err error
		if l == nil {
			l, err = e.attach(ctx, node)
		}
		began := time.Now()
		if err == nil {
			err = e.keep(ctx, l)
		}
		l = nil
		if errors.Is(err, peer.ErrStale) {
			e.stop(ErrFenced)
		}
		if ctx.Err() != nil {
			return
		}
		e.copyFailed(node, err)
		if errors.Is(err, peer.ErrSlow) {
			if time.Since(began) > longestRest*e.cfg.Timeout {
				rests = 0
			}
			e.restUnlessNeeded(ctx, retry.Exact(shortestRest*e.cfg.Timeout, longestRest*e.cfg.Timeout, rests))
			rests++
		}

		// A full disk is tried less often, because a resync that just fits is followed by two changes of the record.
		backoff.Max = e.cfg.Timeout / 2
		if errors.Is(err, store.ErrFull) {
			backoff.Max = 4 * e.cfg.Timeout
		}
		if time.Since(began) > 4*e.cfg.Timeout {
			backoff.Reset()
		}
		if !backoff.Wait(ctx) {
			return
		}
	}
}

// keep brings a link up to date and returns when it has ended, with the reason.
func (e *Engine) keep(ctx context.Context, l *link) error {
	defer context.AfterFunc(ctx, func() { l.End(peer.ErrEnded) })()
	defer e.watchSilence(ctx, l)()
	var err error
	if !slices.Contains(e.syncedLinks(), l) {
		if err = e.admit(l); err == nil {
			err = e.resync(ctx, l)
		}
		if err == nil {
			e.markSynced(l)
		}
	}
	if err == nil {
		<-l.Done()
	}
	e.drop(l, err)
	return l.Err()
}

// admit makes a link receive every write from now on.
func (e *Engine) admit(l *link) error {
	// A copy is larger than the record says if the datastore was restored, and all copies must be of one size.
	if l.welcome.Size > record.MaxSize || l.welcome.Size%store.BlockSize != 0 {
		return store.ErrRange
	}
	// New writes among old blocks are no state that the volume was ever in. A current copy gets none before its resync.
	if !l.expected {
		if err := l.markPartial(); err != nil {
			return err
		}
	}
	e.grow(l.welcome.Size)
	e.order.Lock()
	defer e.order.Unlock()
	if size := e.Size(); l.welcome.Size < size {
		if err := l.Grow(size); err != nil {
			return err
		}
	}
	e.update(func() {
		if !slices.Contains(e.links, l) {
			e.links = append(slices.Clone(e.links), l)
		}
		e.copies[l.node] = &CopyState{Node: l.node, Health: Syncing}
	})
	return nil
}

func (e *Engine) markSynced(l *link) {
	e.update(func() {
		if l.ended() {
			return
		}
		at := len(e.synced)
		if e.isLocal(l) {
			at = 0
		}
		e.synced = slices.Insert(slices.Clone(e.synced), at, l)
	})
}

func (e *Engine) syncedLinks() []*link {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.synced
}

// drop ends a link. If flushes wait for the link, they go on waiting until the record has been changed.
func (e *Engine) drop(l *link, reason error) {
	if reason == nil {
		reason = peer.ErrEnded
	}
	l.End(reason)
	if errors.Is(l.Err(), peer.ErrStale) {
		e.stop(ErrFenced)
	}
	e.update(func() {
		is := func(other *link) bool { return other == l }
		e.links, e.synced = slices.DeleteFunc(slices.Clone(e.links), is), slices.DeleteFunc(slices.Clone(e.synced), is)
	})
}

// grow extends all copies, and then the device.
func (e *Engine) grow(size int64) {
	if size <= e.Size() {
		return
	}
	e.order.Lock()
	defer e.order.Unlock()
	e.mu.Lock()
	links := e.links
	e.mu.Unlock()
	for _, l := range links {
		if err := l.Grow(size); err != nil {
			e.drop(l, err)
		}
	}
	e.update(func() { e.size.Store(max(size, e.Size())) })
}
