package controller

import (
	"context"
	"errors"
	"log/slog"
	"maps"
	"net"
	"net/netip"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/atollhq/atoll/internal/loop"
	"github.com/atollhq/atoll/pkg/ingress/route"
)

const (
	lookupEvery   = 30 * time.Second
	retryEvery    = 5 * time.Second // while a name has no address
	lookupTimeout = 6 * time.Second
	maxLookups    = 16 // at a time
)

// The texts name no server and no port, so that all nodes report the same and an event is not repeated.
var (
	errNoSuchName = errors.New("DNS has no IPv4 address for that name")
	errNoAnswer   = errors.New("DNS gives no answer for that name")
	errLocalName  = errors.New("loopback and link-local addresses are not allowed")
)

// resolution is what is known of a name. It is zero until the first lookup has ended.
type resolution struct {
	addresses []netip.Addr
	err       error // why there are none
}

// externalNames resolves the targets of ExternalName Services in the background. A name keeps its last addresses while
// DNS gives no answer, as when the uplink is down.
type externalNames struct {
	lookup  func(ctx context.Context, host string) ([]netip.Addr, error)
	changed func()
	log     *slog.Logger
	added   signal

	mu    sync.Mutex
	known map[string]resolution // has a key for each wanted name
}

func newExternalNames(lookup func(context.Context, string) ([]netip.Addr, error), changed func(), log *slog.Logger) *externalNames {
	if lookup == nil {
		lookup = func(ctx context.Context, host string) ([]netip.Addr, error) {
			return net.DefaultResolver.LookupNetIP(ctx, "ip4", host)
		}
	}
	return &externalNames{lookup: lookup, changed: changed, log: log, added: make(signal, 1), known: map[string]resolution{}}
}

func (n *externalNames) addresses() map[string]resolution {
	n.mu.Lock()
	defer n.mu.Unlock()
	return maps.Clone(n.known)
}

// want sets the names to resolve. A new name starts with the addresses that its backend has in stored.
func (n *externalNames) want(backends map[string]string, stored route.Table) {
	n.mu.Lock()
	defer n.mu.Unlock()
	maps.DeleteFunc(n.known, func(host string, _ resolution) bool { return backends[host] == "" })
	for host, backend := range backends {
		if _, ok := n.known[host]; !ok {
			n.known[host] = resolution{addresses: addressesIn(stored, backend)}
			n.added.wake()
		}
	}
}

func addressesIn(table route.Table, backend string) (addresses []netip.Addr) {
	for rule := range table.Rules() {
		backends := rule.Backends
		if rule.Auth != nil && rule.Auth.External != nil {
			backends = append(slices.Clip(backends), rule.Auth.External.Service)
		}
		for _, b := range backends {
			if b.Name == backend {
				for _, e := range b.Endpoints {
					addresses = append(addresses, e.Addr())
				}
				return addresses
			}
		}
	}
	return nil
}

func (n *externalNames) run(ctx context.Context) {
	for {
		pause := lookupEvery
		for _, known := range n.addresses() {
			if len(known.addresses) == 0 {
				pause = retryEvery
			}
		}
		if !loop.WaitUntil(ctx, n.added, time.After(pause)) {
			return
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
	before, wanted := n.known[host]
	after := resolution{addresses: usable}
	switch {
	case isNotFound(err):
		after.err = errNoSuchName
	case err != nil && len(before.addresses) > 0:
		return
	case err != nil:
		after.err = errNoAnswer
	case len(usable) == 0:
		after.err = errLocalName
	}
	if wanted && (!slices.Equal(before.addresses, usable) || !errors.Is(before.err, after.err)) {
		n.known[host] = after
		n.changed()
	}
}
