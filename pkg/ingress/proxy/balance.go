package proxy

import (
	"crypto/sha256"
	"encoding/hex"
	"math/bits"
	"math/rand/v2"
	"net/http"
	"net/netip"
	"slices"
	"sync/atomic"
	"time"

	"github.com/atollhq/atoll/pkg/ingress/route"
)

// balancer chooses among the backends of a rule.
type balancer struct {
	backends    []*backend // those with a positive weight
	totalWeight uint64
	position    atomic.Uint64
}

type backend struct {
	route.Backend
	endpoints []*endpoint
	turn      atomic.Uint32
	service   *service // nil for an import, and may be for an invalid backend
}

func newBackend(spec route.Backend, endpoint func(netip.AddrPort) *endpoint) *backend {
	b := &backend{Backend: spec}
	b.turn.Store(rand.Uint32())
	for _, address := range spec.Endpoints {
		b.endpoints = append(b.endpoints, endpoint(address))
	}
	return b
}

// The counters start at random, so that frequent table changes do not favour the first backend or endpoint.
func newBalancer(specs []route.Backend, compile func(route.Backend) *backend) *balancer {
	b := &balancer{}
	b.position.Store(rand.Uint64())
	for _, spec := range specs {
		if spec.Weight == 0 {
			continue
		}
		b.backends = append(b.backends, compile(spec))
		b.totalWeight += uint64(spec.Weight)
	}
	return b
}

// goldenRatio is 2^64 divided by the golden ratio. Its multiples spread evenly over the integers, so a canary gets its
// share of even a few dozen requests, which random choice does not guarantee.
const goldenRatio = 0x9e3779b97f4a7c15

// pick returns nil if there is no backend.
func (b *balancer) pick() *backend {
	point, _ := bits.Mul64(b.position.Add(goldenRatio), b.totalWeight)
	for _, candidate := range b.backends {
		if point < uint64(candidate.Weight) {
			return candidate
		}
		point -= uint64(candidate.Weight)
	}
	return nil
}

// pinned returns the endpoint that the request's affinity cookie names, if that endpoint is still available.
func (b *balancer) pinned(r *http.Request, affinity *route.Affinity) (*backend, *endpoint) {
	if affinity == nil {
		return nil, nil
	}
	for _, cookie := range r.CookiesNamed(affinity.Cookie) {
		for _, candidate := range b.backends {
			for _, e := range candidate.endpoints {
				if e.id == cookie.Value && e.available() {
					return candidate, e
				}
			}
		}
	}
	return nil, nil
}

// next returns an endpoint that has not been tried, or nil. An endpoint that lags or is down is the last resort,
// because it may have recovered.
func (b *backend) next(tried []*endpoint) *endpoint {
	var lastResort *endpoint
	n := uint32(len(b.endpoints))
	turn := b.turn.Add(1)
	for i := range n {
		e := b.endpoints[(turn+i)%n]
		switch {
		case slices.Contains(tried, e):
		case e.prompt():
			if i > 0 {
				b.turn.Add(i) // otherwise this endpoint would also get the whole share of those that were skipped
			}
			return e
		case lastResort == nil, lastResort.down.Load() && !e.down.Load():
			lastResort = e
		}
	}
	return lastResort
}

// probeInterval is the least time between two probes of an endpoint that is down.
const probeInterval = time.Second

// endpoint is one address of a backend, with what the proxy has learned about its health. The pod of a dead node stays
// in the EndpointSlices until the node's lease expires.
type endpoint struct {
	remote  netip.AddrPort
	address string
	id      string // the value of affinity cookies, which is the same on every node
	probe   func() // tries to connect in the background, so that no request has to

	down      atomic.Bool
	lagging   atomic.Bool               // has left packets unanswered for lagAfter, which is too little to break an affinity
	nextProbe atomic.Pointer[time.Time] // nil while a probe runs

	timedOut atomic.Pointer[time.Time] // when an established connection last found the peer dead
}

func newEndpoint(address netip.AddrPort) *endpoint {
	sum := sha256.Sum256([]byte(address.String()))
	e := &endpoint{remote: address, address: address.String(), id: hex.EncodeToString(sum[:8])}
	e.nextProbe.Store(new(time.Time))
	return e
}

// available reports whether the last connection attempt succeeded, and starts a probe if one is due.
func (e *endpoint) available() bool {
	down := e.down.Load()
	if !down && !e.lagging.Load() {
		return true
	}
	if due := e.nextProbe.Load(); due != nil && time.Now().After(*due) && e.nextProbe.CompareAndSwap(due, nil) {
		go func() {
			e.probe()
			e.nextProbe.Store(new(time.Now().Add(probeInterval)))
		}()
	}
	return !down
}

// prompt is available, but false too for an endpoint that lags.
func (e *endpoint) prompt() bool { return e.available() && !e.lagging.Load() }
