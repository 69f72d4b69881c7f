package engine

// A third copy that delays commits is taken out of the record and then dropped. In the other order, commits would stop
// instead of being slow for as long as the datastore is out of reach, which the same node may be the cause of.
// A slow copy is given time. One whose node is silent is not, but keeps its session if it answers before it has left.

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/atollhq/atoll/internal/loop"
	"github.com/atollhq/atoll/pkg/volume/peer"
)

const (
	// ticksPerTimeout makes a tick 0.1 s by default. Shorter delays do not count, so that unequal disks that all work
	// keep three copies.
	ticksPerTimeout = 40

	// These are multiples of the timeout.
	delayWindow  = 8  // in which a copy's delays add up
	shortestRest = 4  // before a slow copy is tried again
	longestRest  = 64 // every attempt with a copy that is still slow delays commits again
)

var errSilent = errors.New("the node does not answer")

// delays counts the ticks for which flushes have waited for one copy alone.
type delays struct {
	since time.Time
	ticks int
}

// add counts a tick, and reports whether the delays in the current window have now reached the timeout.
func (d *delays) add(now time.Time, timeout time.Duration) bool {
	if now.Sub(d.since) > delayWindow*timeout {
		*d = delays{since: now}
	}
	d.ticks++
	return d.ticks == ticksPerTimeout
}

// awaitFlush returns when l has answered its flush or has ended. The links before l in synced have answered, and
// later are the flushes of the links after l.
func (e *Engine) awaitFlush(l *link, flush peer.Flushing, synced []*link, later []peer.Flushing) {
	// The first tick may come at any time. Only the time between two ticks is counted.
	for onlyOneLeft := false; !flush.Await(e.tick.C); {
		e.tick.Reset(e.cfg.Timeout / ticksPerTimeout)
		if onlyOneLeft && l.delays.add(time.Now(), e.cfg.Timeout) {
			e.update(func() { l.slow = true })
		}
		onlyOneLeft = othersSuffice(l, synced) && !slices.ContainsFunc(later, func(f peer.Flushing) bool { return !f.Succeeded() })
	}
}

// watchSilence makes Run reconcile when the node of l falls silent or answers again, until stop is called.
func (e *Engine) watchSilence(ctx context.Context, l *link) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	var wg sync.WaitGroup
	wg.Go(func() {
		answers := func(ctx context.Context) bool { return e.cfg.Answers(ctx, l.node) }
		l.WatchSilence(ctx, e.cfg.Timeout/ticksPerTimeout, answers, func() { loop.Wake(e.wake) })
	})
	return func() {
		cancel()
		wg.Wait()
	}
}

// othersSuffice reports whether two copies that answer remain without l.
func othersSuffice(l *link, synced []*link) bool {
	others := 0
	for _, other := range synced {
		if other != l && !other.ended() && !other.Silent() {
			others++
		}
	}
	return others >= 2
}

// withoutDelaying removes slow and silent links for as long as two others remain. It is called with mu held.
func withoutDelaying(links []*link) []*link {
	for i := len(links) - 1; i >= 0; i-- {
		if l := links[i]; (l.slow || l.Silent()) && othersSuffice(l, links) {
			links = slices.Delete(links, i, i+1)
		}
	}
	return links
}

// dropDelaying ends a slow or silent link that the record can do without.
func (e *Engine) dropDelaying() {
	e.mu.Lock()
	links := e.links
	i := slices.IndexFunc(links, func(l *link) bool {
		return (l.slow || l.Silent()) && !slices.Contains(e.waited, l) && othersSuffice(l, e.synced)
	})
	slow := i >= 0 && links[i].slow
	e.mu.Unlock()
	if slow {
		e.drop(links[i], fmt.Errorf("%w: it has delayed commits by %v", peer.ErrSlow, e.cfg.Timeout))
	} else if i >= 0 {
		e.drop(links[i], errSilent)
	}
}

// restUnlessNeeded ends early when a second copy is missing, because slow commits are better than none.
func (e *Engine) restUnlessNeeded(ctx context.Context, rest time.Duration) {
	ctx, cancel := context.WithTimeout(ctx, rest)
	defer cancel()
	_ = e.await(ctx, func() bool { return len(e.synced) < 2 }) // every outcome leads to the next attempt
}
