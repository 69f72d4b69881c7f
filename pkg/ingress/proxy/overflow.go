package proxy

import (
	"context"
	"maps"
	"net/http"
	"net/netip"
	"slices"
	"sync/atomic"
	"time"

	"github.com/atollhq/atoll/internal/contract/serviceimport"
	"github.com/atollhq/atoll/pkg/ingress/route"
)

// maxOverflowing stays below the 100 connections that a site accepts from another. A refusal there would make the whole
// import count as down.
const maxOverflowing = 80

// overflowState is what the rules of one Ingress share, from one table to the next.
type overflowState struct {
	local, remote           atomic.Int64 // requests in flight
	sent, unavailable, full atomic.Uint64
	// endpoints are apart from upstream's, for which a TCP connect is proof of health. Only Apply uses the map.
	endpoints map[netip.AddrPort]*endpoint
	current   *endpoint // of the newest table; guarded by Proxy.mu
}

// overflow is the compiled form of a route.Overflow.
type overflow struct {
	*overflowState
	above    int64
	backend  *backend
	endpoint *endpoint // nil while the import is missing
}

func (c *compiler) overflow(spec *route.Overflow) *overflow {
	if spec == nil {
		return nil
	}
	state := c.overflows[spec.Ingress]
	if state == nil {
		if state = c.previousOverflows[spec.Ingress]; state == nil {
			state = &overflowState{endpoints: map[netip.AddrPort]*endpoint{}}
		}
		c.overflows[spec.Ingress] = state
	}
	o := &overflow{overflowState: state, above: int64(spec.Above), backend: &backend{Backend: spec.Backend}}
	if state.current = nil; len(spec.Backend.Endpoints) == 0 {
		return o
	}
	address, u := spec.Backend.Endpoints[0], c.upstream
	if o.endpoint = state.endpoints[address]; o.endpoint == nil {
		e := newEndpoint(address)
		e.probe = func() {
			conn, err := u.dial(context.WithValue(context.Background(), dialOptionsKey{}, dialOptions{began: time.Now(), confirm: true}), e.address)
			if u.observedImport(e, err); err == nil {
				_ = conn.Close()
			}
		}
		o.endpoint, state.endpoints[address] = e, e
	}
	state.current = o.endpoint
	return o
}

func (u *upstream) observedImport(e *endpoint, err error) {
	switch {
	case e.down.Swap(err != nil) == (err != nil):
	case err != nil:
		u.log.Warn("overflow is paused", "endpoint", e.address, "err", err)
	default:
		u.log.Info("overflow is resumed", "endpoint", e.address)
	}
}

// take adds one to a count that is below limit.
func take(count *atomic.Int64, limit int64) bool {
	for n := count.Load(); n < limit; n = count.Load() {
		if count.CompareAndSwap(n, n+1) {
			return true
		}
	}
	return false
}

// mayOverflow leaves out WebSockets, which would count as in flight for hours, and end with the uplink. A trade check
// must fail without a local pod, or the other site would hide a release that has broken this one.
func (x *exchange) mayOverflow() bool {
	return x.request.Header["Upgrade"] == nil && (x.endpoint != nil || x.request.UserAgent() != serviceimport.TradeCheckAgent)
}

// admit decides which site serves the request, and returns the count from which to subtract it at its end.
func (x *exchange) admit(ctx context.Context, o *overflow) *atomic.Int64 {
	switch {
	case x.endpoint != nil && take(&o.local, o.above): // overloaded pods often fail their probes
		return &o.local
	case o.endpoint == nil || !o.endpoint.available():
		o.unavailable.Add(1)
	case !take(&o.remote, maxOverflowing):
		o.full.Add(1)
	case x.connectImport(ctx, o):
		o.sent.Add(1)
		return &o.remote
	default:
		o.remote.Add(-1)
		o.unavailable.Add(1)
	}
	o.local.Add(1)
	return &o.local
}

// connectImport gives the request a connection of its own that has just reached the other site. A pooled connection
// would swallow the request after a silent cut of the uplink, and http.Transport would repeat a GET that fails on one.
func (x *exchange) connectImport(ctx context.Context, o *overflow) bool {
	transport, scheme := x.proxy.upstream.transport(o.backend.Protocol, false)
	conn, err := transport.NewClientConn(context.WithValue(ctx, dialOptionsKey{}, dialOptions{began: time.Now(), confirm: true}), scheme, o.endpoint.address)
	if ctx.Err() == nil {
		x.proxy.upstream.observedImport(o.endpoint, err)
	}
	if err != nil {
		return false
	}
	context.AfterFunc(ctx, func() { _ = conn.Close() })
	x.imported, x.backend, x.endpoint = conn, o.backend, o.endpoint
	return true
}

// sendToImport makes one attempt: after any failure, the other site may have acted on the request.
func (x *exchange) sendToImport(out *http.Request) (*http.Response, error) {
	x.awaitBackend(x.body == nil)
	return x.imported.RoundTrip(out)
}

// Overflows returns the counts of the current table's Ingresses, by name.
func (p *Proxy) Overflows() (counts []route.OverflowCount) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, name := range slices.Sorted(maps.Keys(p.overflows)) {
		s := p.overflows[name]
		counts = append(counts, route.OverflowCount{
			Ingress: name, Sent: s.sent.Load(), Unavailable: s.unavailable.Load(), Full: s.full.Load(),
			Paused: s.current != nil && s.current.down.Load(),
		})
	}
	return counts
}
