package controller

import (
	"context"
	"log/slog"
	"maps"
	"net"
	"net/netip"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"
)

const (
	lookupEvery   = 30 * time.Second
	lookupTimeout = 3 * time.Second
	maxLookups    = 16 // at a time
)

// externalNames resolves the targets of ExternalName Services in the background. A name keeps its last addresses while
// lookups fail, as they do when the uplink is down.
type externalNames struct {
	lookup  func(ctx context.Context, host string) ([]netip.Addr, error)
	changed func()
	log     *slog.Logger
	added   signal

	mu    sync.Mutex
	known map[string][]netip.Addr // has a key for each wanted name
}

func newExternalNames(lookup func(context.Context, string) ([]netip.Addr, error), changed func(), log *slog.Logger) *externalNames {
	if lookup == nil {
		lookup = func(ctx context.Context, host string) ([]netip.Addr, error) {
			return net.DefaultResolver.LookupNetIP(ctx, "ip4", host)
		}
	}
	return &externalNames{lookup: lookup, changed: changed, log: log, added: make(signal, 1), known: map[string][]netip.Addr{}}
}

func (n *externalNames) addresses() map[string][]netip.Addr {
	n.mu.Lock()
	defer n.mu.Unlock()
	return maps.Clone(n.known)
}

func (n *externalNames) want(hosts map[string]bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	maps.DeleteFunc(n.known, func(host string, _ []netip.Addr) bool { return !hosts[host] })
	for host := range hosts {
		if _, ok := n.known[host]; !ok {
			n.known[host] = nil
			n.added.wake()
		}
	}
}

func (n *externalNames) run(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-n.added:
		case <-time.After(lookupEvery):
		}
		n.refresh(ctx)
	}
}

func (n *externalNames) refresh(ctx context.Context) {
	var g errgroup.Group
	g.SetLimit(maxLookups)
	for host := range n.addresses() {
		g.Go(func() error { n.resolve(ctx, host); return nil })
	}
	_ = g.Wait() // resolve reports no error
}

func (n *externalNames) resolve(ctx context.Context, host string) {
	ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()
	found, err := n.lookup(ctx, host)
	if err != nil {
		n.log.Debug("external name not resolved", "host", host, "err", err)
		return
	}
	var usable []netip.Addr
	for _, addr := range found {
		// The proxy runs in the host's network. An ExternalName must not expose the node's loopback or link-local services.
		if addr = addr.Unmap(); addr.IsGlobalUnicast() {
			usable = append(usable, addr)
		}
	}
	slices.SortFunc(usable, netip.Addr.Compare)
	n.mu.Lock()
	defer n.mu.Unlock()
	if before, wanted := n.known[host]; wanted && !slices.Equal(before, usable) {
		n.known[host] = usable
		n.changed()
	}
}
