package engine

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/atollhq/atoll/internal/retry"
	"github.com/atollhq/atoll/pkg/volume/peer"
	"github.com/atollhq/atoll/pkg/volume/record"
)

// obstacle is why the volume cannot be opened now.
type obstacle struct {
	reason  Reason
	missing []string
}

// open claims the volume and seals the copies in reach. It returns their links, of which one is synced: the source.
// After a failure it pauses and returns nil.
func (e *Engine) open(ctx context.Context) map[string]*link {
	links, in := e.tryOpen(ctx)
	e.update(func() {
		if in.reason != "" && in.reason != e.obstacle.reason && e.err == nil {
			e.log.Warn("volume cannot be opened yet", "reason", in.reason, "missing", in.missing)
		}
		e.obstacle = in
	})
	if in.reason == "" {
		return links
	}
	for _, l := range links {
		e.drop(l, nil)
	}
	retry.Sleep(ctx, e.cfg.Timeout/8)
	return nil
}

func (e *Engine) tryOpen(ctx context.Context) (map[string]*link, obstacle) {
	r, err := e.refresh(ctx)
	if err != nil {
		return nil, obstacle{reason: NoDatastore}
	}
	// The probe keeps an owner that waits for a node from writing a claim to the datastore at every attempt.
	found := e.probeAll(ctx, r)
	if _, in := sources(r, found); in.reason != "" {
		return nil, in
	}
	r, err = e.swap(ctx, func(r record.Record) (record.Record, error) { return r.Claim(e.writer, found), nil })
	if err != nil {
		return nil, obstacle{reason: NoDatastore}
	}
	e.update(func() { e.claimed, e.epoch = true, max(e.epoch, r.Epoch) })

	// Only what a copy says after it has been sealed counts: until then the previous owner could change it.
	links, sealed := e.attachAll(ctx, r, found)
	nodes, in := sources(r, sealed)
	if in.reason != "" {
		return links, in
	}
	source := links[nodes[0]]
	for _, node := range nodes {
		if links[node].expected = true; node == e.cfg.Node {
			source = links[node]
		}
	}
	for node, l := range links {
		if err := e.admit(l); err != nil {
			e.drop(l, err)
			e.copyFailed(node, err)
		}
	}
	e.markSynced(source)
	if source.ended() {
		return links, obstacle{reason: NoCurrentCopy, missing: []string{source.node}}
	}
	return links, obstacle{}
}

// sources returns the nodes whose copies can be the source, if enough copies were found to acknowledge a write.
// Insisting on those also shows most records that are older than the copies.
func sources(r record.Record, found map[string]record.Marks) ([]string, obstacle) {
	nodes, err := r.Sources(found)
	if missing, ok := errors.AsType[*record.MissingError](err); ok {
		if missing.All && len(missing.Nodes) > 0 {
			return nil, obstacle{reason: Unverified, missing: missing.Nodes}
		}
		return nil, obstacle{reason: NoCurrentCopy, missing: missing.Nodes}
	}
	if len(found) < r.MinCopies() {
		absent := slices.DeleteFunc(slices.Clone(r.Nodes), func(node string) bool { _, ok := found[node]; return ok })
		return nil, obstacle{reason: TooFewCopies, missing: absent}
	}
	return nodes, obstacle{}
}

// probeAll returns the marks of the copies in reach. Once those suffice it waits only briefly for the rest, and not
// at all for a node that is given up, which is the usual reason for opening a volume.
func (e *Engine) probeAll(ctx context.Context, r record.Record) map[string]record.Marks {
	var wg sync.WaitGroup
	defer wg.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	type answer struct {
		node    string
		welcome peer.Welcome
		err     error
	}
	answers := make(chan answer, len(r.Nodes))
	for _, node := range r.Nodes {
		wg.Go(func() {
			w, err := e.probe(ctx, node)
			answers <- answer{node, w, err}
		})
	}
	found := map[string]record.Marks{}
	var grace <-chan time.Time
	awaited := slices.DeleteFunc(slices.Clone(r.Nodes), e.cfg.GivenUp)
	for range r.Nodes {
		if grace != nil && len(awaited) == 0 {
			break
		}
		select {
		case <-grace:
			return found
		case a := <-answers:
			awaited = slices.DeleteFunc(awaited, func(node string) bool { return node == a.node })
			if a.err != nil {
				e.copyFailed(a.node, a.err)
				continue
			}
			found[a.node] = a.welcome.Marks
			e.update(func() { e.copies[a.node] = &CopyState{Node: a.node, Health: Syncing} })
		}
		if _, in := sources(r, found); in.reason == "" && grace == nil {
			grace = time.After(min(e.cfg.Timeout/8, 150*time.Millisecond))
		}
	}
	return found
}

func (e *Engine) attachAll(ctx context.Context, r record.Record, found map[string]record.Marks) (map[string]*link, map[string]record.Marks) {
	links, sealed := map[string]*link{}, map[string]record.Marks{}
	var mu sync.Mutex
	var wg sync.WaitGroup
	for node := range found {
		if !r.Placed(node) {
			continue
		}
		wg.Go(func() {
			l, err := e.attach(ctx, node)
			if err != nil {
				e.copyFailed(node, err)
				return
			}
			mu.Lock()
			defer mu.Unlock()
			links[node], sealed[node] = l, l.welcome.Marks
		})
	}
	wg.Wait()
	return links, sealed
}
