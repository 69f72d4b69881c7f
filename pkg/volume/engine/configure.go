package engine

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/atollhq/atoll/internal/loop"
	"github.com/atollhq/atoll/internal/retry"
	"github.com/atollhq/atoll/pkg/volume/record"
)

// serve follows the placed copies and keeps the record in step with them, until ctx ends or no copy is synced.
func (e *Engine) serve(ctx context.Context, links map[string]*link) {
	var wg sync.WaitGroup
	followers := map[string]context.CancelFunc{}
	start := func(node string, l *link) {
		ctx, cancel := context.WithCancel(ctx)
		followers[node] = cancel
		wg.Go(func() { e.follow(ctx, node, l) })
	}
	for node, l := range links {
		start(node, l)
	}
	for ctx.Err() == nil && len(e.syncedLinks()) > 0 {
		r, err := e.refresh(ctx)
		for _, node := range r.Nodes {
			if followers[node] == nil {
				start(node, nil)
			}
		}
		for node, cancel := range followers {
			if !r.Placed(node) {
				cancel()
				delete(followers, node)
			}
		}
		e.grow(r.Size)
		if next := e.nextCurrent(); err == nil && next != nil {
			err = e.reconfigure(ctx, next)
		}
		e.dropDelaying()
		if err != nil {
			e.log.Debug("volume's record not changed", "err", err)
			retry.Sleep(ctx, e.cfg.Timeout/16)
			continue
		}
		loop.Wait(ctx, e.wake)
	}
	for _, cancel := range followers {
		cancel()
	}
	wg.Wait()
	if ctx.Err() == nil {
		e.closeLinks()
	}
}

// closeLinks follows the loss of every synced copy. The volume can be opened again under the same device only if no
// completed write is unflushed, because the next source may lack such a write.
func (e *Engine) closeLinks() {
	e.order.Lock()
	defer e.order.Unlock()
	lost := false
	e.update(func() {
		e.opened, e.settled, e.waited = false, false, nil
		lost = e.written.Load() > e.flushed
	})
	if lost {
		e.stop(ErrWritesLost)
	}
}

// chooseCurrent returns those of the synced copies that the record should list, or nil if they are too few.
func chooseCurrent(r record.Record, synced []*link) []*link {
	next := slices.DeleteFunc(slices.Clone(synced), func(l *link) bool { return l.ended() || !r.Placed(l.node) })
	next = withoutDelaying(next)
	switch {
	case len(next) < r.MinCopies():
		return nil
	case r.AllowAlone && len(next) == 2 && next[0].node == r.Owner:
		// The loss of the other copy's node would also cost the datastore its majority, so this cannot wait till then.
		return next[:1]
	}
	return next
}

// nextCurrent returns the copies to record as current, or nil if the record should stay as it is.
func (e *Engine) nextCurrent() []*link {
	e.mu.Lock()
	defer e.mu.Unlock()
	if !e.opened && slices.ContainsFunc(e.links, func(l *link) bool { return l.expected && !slices.Contains(e.synced, l) }) {
		return nil
	}
	next := chooseCurrent(e.record, e.synced)
	same := e.settled && e.record.Epoch == e.epoch && e.record.Stamp == e.epoch &&
		len(next) == len(e.waited) && len(next) == len(e.record.Current)
	for _, l := range next {
		same = same && slices.Contains(e.waited, l)
	}
	if same {
		return nil
	}
	return next
}

// reconfigure makes next the current copies. It is the only way in which flushes begin or cease to wait for a copy.
// After a failure they wait for the old copies and the new, since the record may come to list either.
func (e *Engine) reconfigure(ctx context.Context, next []*link) error {
	e.mu.Lock()
	used := e.epoch
	e.mu.Unlock()
	r, err := e.swap(ctx, func(r record.Record) (record.Record, error) { return r.Raise(used), nil })
	if err != nil {
		return err
	}
	epoch := r.Epoch
	var nodes []string
	e.update(func() {
		e.epoch, e.settled = epoch, false
		// One ended link is enough to hold up flushes, so repeated attempts do not make the list grow.
		var waited []*link
		for _, l := range e.waited {
			if !l.ended() || !slices.ContainsFunc(waited, (*link).ended) {
				waited = append(waited, l)
			}
		}
		for _, l := range next {
			if nodes = append(nodes, l.node); !slices.Contains(waited, l) {
				waited = append(waited, l)
			}
		}
		e.waited = waited
	})
	if err := e.stamp(next, epoch); err != nil {
		return err
	}
	if _, err := e.swap(ctx, func(r record.Record) (record.Record, error) {
		if r.Epoch != epoch {
			return r, fmt.Errorf("the record's epoch is %d instead of %d", r.Epoch, epoch)
		}
		return r.Confirm(nodes, time.Now())
	}); err != nil {
		return err
	}
	e.update(func() { e.waited, e.settled, e.opened, e.served = next, true, true, true })
	e.log.Info("current copies recorded", "nodes", nodes, "epoch", epoch)
	return nil
}

func (e *Engine) stamp(links []*link, epoch uint64) error {
	errs := make([]error, len(links))
	var wg sync.WaitGroup
	for i, l := range links {
		wg.Go(func() {
			if errs[i] = l.Stamp(epoch); errs[i] != nil {
				e.drop(l, errs[i])
			}
		})
	}
	wg.Wait()
	return errors.Join(errs...)
}

// refresh returns the record, after reading it again if it may have changed. With an error it is the last one known.
func (e *Engine) refresh(ctx context.Context) (record.Record, error) {
	e.mu.Lock()
	r, stale := e.record, e.stale
	e.stale = false
	e.mu.Unlock()
	if !stale {
		return r, nil
	}
	return e.swap(ctx, func(r record.Record) (record.Record, error) { return r, nil })
}

// swap applies a transition to the stored record, provided that the volume is still this engine's. It returns the
// newest record known, also with an error.
func (e *Engine) swap(ctx context.Context, transition func(record.Record) (record.Record, error)) (record.Record, error) {
	e.swapMu.Lock()
	defer e.swapMu.Unlock()
	ctx, cancel := context.WithTimeout(ctx, 3*e.cfg.Timeout)
	defer cancel()
	for {
		e.mu.Lock()
		old, claimed := e.record, e.claimed
		e.mu.Unlock()
		if old.Owner != e.cfg.Node || (claimed && old.Writer != e.writer) {
			e.stop(ErrFenced)
			return old, ErrFenced
		}
		next, err := transition(old)
		if err != nil {
			return old, err
		}
		stored, err := e.cfg.Swap(ctx, old, next)
		switch {
		case err == nil:
			e.update(func() { e.record = next })
			return next, nil
		case errors.Is(err, record.ErrConflict) && stored.ID == old.ID && stored.Validate() == nil && ctx.Err() == nil:
			e.update(func() { e.record = stored })
		default:
			e.update(func() { e.stale = true })
			return old, err
		}
	}
}
