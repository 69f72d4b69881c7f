package services

import (
	"context"
	"errors"
	"fmt"
	"sync"

	"github.com/atollhq/atoll/fleet/internal/mcs/flow"
	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/internal/retry"
)

// maxConnections bounds the memory of one replica. The channel and the sites bound each site's share.
const maxConnections = 10_000

var errStopped = errors.New("the hub stops")

// connection is one relayed connection, from before it is dialled.
type connection struct {
	sites []string    // the one or two at its ends
	cut   func(error) // does not block
}

// connections watches each site that has open connections, and cuts them when the site falls silent.
type connections struct {
	isAlive func(ctx context.Context, site string) bool
	running sync.WaitGroup

	mu     sync.Mutex
	sites  map[string]*watched
	total  int
	closed bool
}

type watched struct {
	open map[*connection]struct{}
	stop context.CancelFunc
}

func newConnections(isAlive func(ctx context.Context, site string) bool) *connections {
	return &connections{isAlive: isAlive, sites: map[string]*watched{}}
}

func (c *connections) add(conn *connection) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closed {
		return errStopped
	}
	if c.total >= maxConnections {
		return remedy.Wrap(fmt.Errorf("this hub has reached its limit of %d relayed connections", maxConnections), "add a replica")
	}
	for _, site := range conn.sites {
		if c.sites[site] == nil {
			ctx, stop := context.WithCancel(context.Background())
			w := &watched{open: map[*connection]struct{}{}, stop: stop}
			c.sites[site] = w
			c.running.Go(func() { c.watch(ctx, site, w) })
		}
		c.sites[site].open[conn] = struct{}{}
	}
	c.total++
	c.running.Add(1)
	return nil
}

func (c *connections) remove(conn *connection) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, site := range conn.sites {
		w := c.sites[site]
		if delete(w.open, conn); len(w.open) == 0 {
			w.stop()
			delete(c.sites, site)
		}
	}
	c.total--
	c.running.Done()
}

func (c *connections) watch(ctx context.Context, site string, w *watched) {
	for retry.Sleep(ctx, flow.ProbeEvery) {
		if !c.isAlive(ctx, site) {
			c.mu.Lock()
			for conn := range w.open {
				conn.cut(fmt.Errorf("site %s does not answer", site))
			}
			c.mu.Unlock()
		}
	}
}

func (c *connections) count() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.total
}

func (c *connections) close() {
	c.mu.Lock()
	c.closed = true
	for _, w := range c.sites {
		for conn := range w.open {
			conn.cut(errStopped)
		}
	}
	c.mu.Unlock()
	c.running.Wait()
}
