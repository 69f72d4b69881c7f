// Package proxy is the data plane of Ingress and Gateway API: an HTTP reverse proxy that serves a route.Table.
//
// Apply compiles the table into immutable routers and swaps one into each listener. A request keeps the router that it
// started with, and sockets and backend connections outlive the swap, so a route change drops nothing. A listener accepts
// connections only once it has a router.
//
// A dead node's pods stay in the table for a while. The proxy avoids an endpoint whose kernel leaves packets unanswered
// (connect.go), and holds requests while a backend's last pod is replaced (successor.go). It never repeats a request that
// may have had an effect.
//
// The package depends on the standard library, lantcp and password hashes alone, because it runs in the small
// atoll-ingress binary.
package proxy

import (
	"context"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/atollhq/atoll/internal/contract/traffic"
	"github.com/atollhq/atoll/pkg/ingress/accesslog"
	"github.com/atollhq/atoll/pkg/ingress/route"
)

// Limits bound what clients can make the proxy hold.
type Limits struct {
	HeaderBytes   int           // of the request line and headers; more gets 431
	HeaderTimeout time.Duration // for the TLS handshake, and for the request header; longer gets 408
	ClientTimeout time.Duration // for each pause in sending a request body (408) or in accepting a response (closed)
	IdleTimeout   time.Duration // between the requests of a connection

	Connections          int // of all listeners together; more get 503, or are closed on an HTTPS listener
	ConnectionsPerClient int // by source address, so that one faulty device cannot use up Connections; not for trusted proxies
	Requests             int // in flight to backends, which bounds HTTP/2 streams too; more get 503
	PasswordChecks       int // that wait for their turn, a quarter of them from one client; more get 503

	AuthTimeout time.Duration // for the answer of an authentication service; longer gets 500
	Successor   time.Duration // for which requests wait after a backend has lost its last pod

	// DrainGrace is how long a closed listener keeps idle connections open. A request that arrives in that time is
	// answered with "Connection: close". Closing at once would lose the requests that are already on the wire.
	DrainGrace time.Duration
	// DrainTimeout is how long a closed listener lets requests, streams and WebSockets finish.
	DrainTimeout time.Duration
}

// Proxy serves the table that was last applied.
type Proxy struct {
	// Limits may be changed before the first Apply.
	Limits Limits
	// AccessLog gets the requests of the rules that ask for it, and must not block. It may be set before the first Apply.
	AccessLog func(accesslog.Entry)
	// FailureLog is like AccessLog, for the failed requests of all rules.
	FailureLog func(accesslog.Entry)

	started   time.Time
	unrouted  *tally
	log       *slog.Logger
	upstream  *upstream
	passwords *passwords
	clients   clientCount
	draining  sync.WaitGroup
	shedding  atomic.Int32 // calls of Shed that are in force

	mu           sync.Mutex
	listeners    map[netip.AddrPort]*listener
	certificates certificateCache
	services     map[string]*service       // by the name of a backend
	overflows    map[string]*overflowState // by Ingress
	tallies      tallies
	closed       chan struct{}
}

// New returns a proxy without listeners.
func New(log *slog.Logger) *Proxy {
	log = slog.New(throttle(log.Handler()))
	all := tallies{}
	return &Proxy{
		Limits: Limits{
			HeaderBytes: 64 << 10, HeaderTimeout: 10 * time.Second, ClientTimeout: time.Minute, IdleTimeout: 75 * time.Second,
			Connections: 4096, ConnectionsPerClient: 2048, Requests: 4096, PasswordChecks: 512, AuthTimeout: 30 * time.Second,
			Successor: 15 * time.Second, DrainGrace: 5 * time.Second, DrainTimeout: 15 * time.Minute,
		},
		log: log, upstream: newUpstream(log), passwords: newPasswords(),
		listeners: map[netip.AddrPort]*listener{}, closed: make(chan struct{}),
		started: time.Now(), tallies: all, unrouted: all.use(traffic.Route{}),
	}
}

// Apply makes the table live and returns what cannot be served. Listeners that are not in the table are drained.
func (p *Proxy) Apply(table route.Table) []route.Problem {
	return p.ApplyWith(table, func(address netip.AddrPort) (net.Listener, error) {
		host := ""
		if address.Addr().IsValid() {
			host = address.Addr().String()
		}
		return net.Listen("tcp", net.JoinHostPort(host, strconv.Itoa(int(address.Port()))))
	})
}

// ApplyWith is Apply for a caller that provides the sockets. The proxy calls listen for each address that it does not
// serve yet.
func (p *Proxy) ApplyWith(table route.Table, listen func(netip.AddrPort) (net.Listener, error)) []route.Problem {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.tallies.removeAll(time.Now())
	c := newCompiler(p)
	c.cipherSuites, c.trustedProxies = table.CipherSuites, table.TrustedProxies
	for _, spec := range table.Listeners {
		c.wantsClientCerts = c.wantsClientCerts || spec.WantsClientCerts || len(spec.ClientCAs) > 0
	}
	routers := make([]*router, len(table.Listeners))
	wanted := map[netip.AddrPort]bool{}
	for i, spec := range table.Listeners {
		if wanted[spec.Bind()] {
			c.problems = append(c.problems, route.Problem{Listener: spec.Name, Down: true,
				Message: fmt.Sprintf("another listener has port %d", spec.Port), Remedy: "use another port"})
			continue
		}
		wanted[spec.Bind()], routers[i] = true, c.router(spec)
	}
	pairRouters(table.Listeners, routers)
	p.certificates, p.services, p.overflows = c.certificates, c.services, c.overflows
	p.upstream.setEndpoints(c.endpoints)

	for address, l := range p.listeners {
		if !wanted[address] {
			// Open connections must not reach routes that were deleted.
			l.router.Store(l.router.Load().withoutRoutes())
			p.retire(address)
		}
	}
	for i, spec := range table.Listeners {
		if routers[i] == nil {
			continue
		}
		if l := p.listeners[spec.Bind()]; l != nil {
			l.router.Store(routers[i])
		} else if socket, err := listen(spec.Bind()); err != nil {
			c.problems = append(c.problems, route.Problem{Listener: spec.Name, Down: true, Message: err.Error()})
		} else {
			p.listeners[spec.Bind()] = p.serve(socket, routers[i])
		}
	}
	return c.problems
}

// retire closes a listener's socket at once and drains its connections in the background.
func (p *Proxy) retire(address netip.AddrPort) {
	l := p.listeners[address]
	delete(p.listeners, address)
	l.stopAccepting()
	p.draining.Go(func() { l.drain(p.closed) })
}

// Drain stops accepting connections and returns when the open ones have ended, or after Limits.DrainTimeout. Another
// process that has the same sockets takes over without a lost request. If ctx ends first, the connections are closed.
func (p *Proxy) Drain(ctx context.Context) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for address := range p.listeners {
		p.retire(address)
	}
	closed := p.closed
	stop := context.AfterFunc(ctx, func() { close(closed) })
	p.draining.Wait()
	stop()
	p.closed = make(chan struct{})
	p.upstream.close()
}

// Close closes all sockets and connections at once.
func (p *Proxy) Close() {
	ctx, cancel := context.WithCancel(context.Background())
	cancel()
	p.Drain(ctx)
}
