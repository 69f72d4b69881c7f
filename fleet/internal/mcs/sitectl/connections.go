package sitectl

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/atollhq/atoll/fleet/internal/mcs/flow"
	"github.com/atollhq/atoll/internal/remedy"
)

var (
	errStopped = errors.New("this server no longer holds the site's connection to the hub")
	errSilent  = errors.New("the hub is silent")
)

// connection is one imported or exported connection, from before it is dialled.
type connection struct {
	caller flow.Caller // zero if imported
	target flow.Target
	cut    func(error) // does not block
}

// connections bounds the open connections, and cuts them when the hub falls silent.
type connections struct {
	received func() int64
	running  sync.WaitGroup

	mu       sync.Mutex
	all      map[*connection]struct{}
	byCaller map[flow.Caller]int
	watchdog *time.Timer // nil without connections
	closed   bool
}

func (c *connections) add(conn *connection) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	switch {
	case c.closed:
		return errStopped
	case len(c.all) >= flow.MaxPerSite:
		return remedy.Wrap(fmt.Errorf("the site has reached its limit of %d relayed connections", flow.MaxPerSite), "close idle connections")
	case conn.caller != flow.Caller{} && c.byCaller[conn.caller] >= flow.MaxPerCaller:
		return remedy.Wrap(fmt.Errorf("%s has reached its limit of %d connections to this site", conn.caller, flow.MaxPerCaller),
			"use smaller connection pools")
	}
	if c.all == nil {
		c.all, c.byCaller = map[*connection]struct{}{}, map[flow.Caller]int{}
	}
	if c.watchdog == nil {
		c.watch(c.received(), time.Now())
	}
	c.all[conn] = struct{}{}
	c.byCaller[conn.caller]++
	c.running.Add(1)
	return nil
}

func (c *connections) remove(conn *connection) {
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.all, conn)
	if c.byCaller[conn.caller]--; c.byCaller[conn.caller] == 0 {
		delete(c.byCaller, conn.caller)
	}
	if len(c.all) == 0 {
		c.watchdog.Stop()
		c.watchdog = nil
	}
	c.running.Done()
}

// watch is called with mu held. The count of received bytes has been the same since that time.
func (c *connections) watch(count int64, since time.Time) {
	var timer *time.Timer
	timer = time.AfterFunc(flow.ProbeEvery/2, func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		if c.watchdog != timer {
			return
		}
		if now := c.received(); now != count {
			count, since = now, time.Now()
		}
		if time.Since(since) >= flow.HubSilence {
			for conn := range c.all {
				conn.cut(errSilent)
			}
		}
		c.watch(count, since)
	})
	c.watchdog = timer
}

// recheck cuts the connections for which check returns an error. New connections do not wait for it.
func (c *connections) recheck(check func(*connection) error) {
	c.mu.Lock()
	all := slices.Collect(maps.Keys(c.all))
	c.mu.Unlock()
	for _, conn := range all {
		if err := check(conn); err != nil {
			conn.cut(err)
		}
	}
}

func (c *connections) close() {
	c.mu.Lock()
	c.closed = true
	c.mu.Unlock()
	c.recheck(func(*connection) error { return errStopped })
	c.running.Wait()
}
