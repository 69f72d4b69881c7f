// Package apiproxy gives the programs of a node one address of the API that works as long as any API server of the site does.
//
// It passes TCP connections on to an API server and speaks nothing itself: TLS goes through, and the certificate of every server is
// good for the loopback address. Servers are tried in the order in which they are given, so a server comes first on its own node. One that
// stops answering its health check loses the connections that it has, because a client with an open connection would not look for
// another. When none is healthy, the present one is kept: it may be the health check that fails.
package apiproxy

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"os"
	"slices"
	"sync"
	"time"

	"github.com/atollhq/atoll/internal/remedy"
)

const (
	checkEvery  = 2 * time.Second
	checkWithin = 1500 * time.Millisecond
	dialWithin  = 2 * time.Second
	failsToMove = 2 // checks
	goodToMove  = 5 // checks in a row that a better server passes before it is preferred to one that is well: each move ends all connections
)

// Config describes a proxy.
type Config struct {
	Listen    string          // HOST:PORT on loopback
	Servers   func() []string // HOST:PORT of the API servers, the preferred one first; asked again and again
	Authority string          // file of the authority that signs the servers' certificates
	Client    string          // file with a client's certificate and its key: the owner may have an API that answers nobody else
	// Pause and tests: how often the servers are looked at. 2 s when zero.
	CheckEvery time.Duration
}

// Proxy is the component.
type Proxy struct {
	cfg    Config
	log    *slog.Logger
	client *http.Client

	mu      sync.Mutex
	current string
	fails   map[string]int      // checks failed in a row
	passes  map[string]int      // checks passed in a row
	healthy map[string]bool     // by the last check
	conns   map[net.Conn]string // client's side of open connections, by server
	closed  bool
}

// New prepares a proxy.
func New(cfg Config, log *slog.Logger) *Proxy {
	if cfg.CheckEvery == 0 {
		cfg.CheckEvery = checkEvery
	}
	p := &Proxy{cfg: cfg, log: log.With("component", "apiproxy"), fails: map[string]int{}, passes: map[string]int{}, healthy: map[string]bool{}, conns: map[net.Conn]string{}}
	p.client = &http.Client{Timeout: checkWithin, Transport: &http.Transport{
		DialTLSContext: p.dialTLS, MaxIdleConnsPerHost: 1, IdleConnTimeout: time.Minute,
	}}
	return p
}

// dialTLS connects to a server of the site. The files are read each time: they may not be there at the start, and are renewed.
func (p *Proxy) dialTLS(ctx context.Context, network, address string) (net.Conn, error) {
	authority, err := os.ReadFile(p.cfg.Authority)
	if err != nil {
		return nil, err
	}
	client, err := tls.LoadX509KeyPair(p.cfg.Client, p.cfg.Client)
	if err != nil {
		return nil, err
	}
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(authority)
	return (&tls.Dialer{Config: &tls.Config{
		MinVersion: tls.VersionTLS13, RootCAs: roots, ServerName: "kubernetes", Certificates: []tls.Certificate{client},
	}}).DialContext(ctx, network, address)
}

// Name implements run.Component.
func (*Proxy) Name() string { return "api-proxy" }

// Current is the server that new connections go to.
func (p *Proxy) Current() string {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.current
}

// Run implements run.Component.
func (p *Proxy) Run(ctx context.Context, ready func()) error {
	listener, err := (&net.ListenConfig{KeepAlive: 30 * time.Second}).Listen(ctx, "tcp", p.cfg.Listen)
	if err != nil {
		return remedy.Wrap(fmt.Errorf("listen on %s: %w", p.cfg.Listen, err), "stop the program that holds this port (`ss -ltnp` names it)")
	}
	var wg sync.WaitGroup
	defer wg.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	wg.Go(func() {
		<-ctx.Done()
		listener.Close()
		p.client.CloseIdleConnections()
		p.drop("")
	})
	wg.Go(func() { p.watch(ctx) })
	ready()
	for {
		conn, err := listener.Accept()
		if err != nil {
			if ctx.Err() != nil {
				return nil
			}
			if errors.Is(err, net.ErrClosed) {
				return fmt.Errorf("accept clients of the API: %w", err)
			}
			select { // no file descriptors: it passes
			case <-time.After(50 * time.Millisecond):
			case <-ctx.Done():
			}
			continue
		}
		wg.Go(func() {
			defer conn.Close()
			p.pass(ctx, conn, p.order())
		})
	}
}

// order lists the servers in which they are to be tried: the present one, the healthy ones, the others.
func (p *Proxy) order() []string {
	servers := p.cfg.Servers()
	p.mu.Lock()
	defer p.mu.Unlock()
	rank := func(s string) int {
		switch {
		case s == p.current:
			return 0
		case p.healthy[s]:
			return 1
		}
		return 2
	}
	out := slices.Clone(servers)
	slices.SortStableFunc(out, func(a, b string) int { return rank(a) - rank(b) })
	return out
}

// Instead passes a connection that was meant for the preferred server, that of this node, on to the one that is used in its place, and returns when it has ended.
// It returns false, and has not touched the connection, when the preferred server is well or no other takes it.
func (p *Proxy) Instead(client net.Conn) bool {
	servers := p.cfg.Servers()
	current := p.Current()
	if current == "" || len(servers) == 0 || current == servers[0] {
		return false
	}
	return p.pass(context.Background(), client, []string{current}) // ends with Run, too
}

// pass passes one connection on to the first server that takes it, until it ends; false when there is none.
func (p *Proxy) pass(ctx context.Context, client net.Conn, servers []string) bool {
	for _, server := range servers {
		dialCtx, cancel := context.WithTimeout(ctx, dialWithin)
		backend, err := (&net.Dialer{KeepAlive: 30 * time.Second}).DialContext(dialCtx, "tcp", server)
		cancel()
		if err != nil {
			continue
		}
		if !p.enter(client, server) {
			backend.Close()
			return false
		}
		join(client, backend)
		p.leave(client)
		return true
	}
	return false
}

// join copies in both directions until one side ends.
func join(a, b net.Conn) {
	var wg sync.WaitGroup
	for _, way := range [][2]net.Conn{{a, b}, {b, a}} {
		wg.Go(func() {
			_, _ = io.Copy(way[0], way[1]) // in the kernel
			// The other direction ends too: TLS has no half-open connections that mean anything.
			way[0].Close()
			way[1].Close()
		})
	}
	wg.Wait()
}

func (p *Proxy) enter(conn net.Conn, server string) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.closed {
		return false
	}
	if p.current == "" {
		p.current = server
	}
	p.conns[conn] = server
	return true
}

func (p *Proxy) leave(conn net.Conn) {
	p.mu.Lock()
	defer p.mu.Unlock()
	delete(p.conns, conn)
}

// drop closes the connections that do not go to the given server; all, and for good, when it is "".
func (p *Proxy) drop(but string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.closed = p.closed || but == ""
	for conn, server := range p.conns {
		if server != but {
			conn.Close()
		}
	}
}

// watch looks at the servers until ctx ends.
func (p *Proxy) watch(ctx context.Context) {
	tick := time.NewTicker(p.cfg.CheckEvery)
	defer tick.Stop()
	for {
		p.look(ctx)
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
	}
}

// look checks the preferred server, and the others when they are needed, and moves when it has to.
func (p *Proxy) look(ctx context.Context) {
	servers := p.cfg.Servers()
	if len(servers) == 0 {
		return
	}
	if len(servers) == 1 && servers[0] == p.Current() {
		return // nowhere to move to: asking only costs
	}
	var good string
	for _, server := range servers {
		if p.check(ctx, server) {
			good = server
			break
		}
	}
	before := p.Current()
	gone := !slices.Contains(servers, before)
	if good != "" && before != "" && good != before && !gone && slices.Index(servers, good) < slices.Index(servers, before) {
		p.check(ctx, before) // not looked at above; if it is not well, nobody waits for the better one to prove itself
	}
	p.mu.Lock()
	move := good != "" && good != before && (before == "" || gone || p.fails[before] >= failsToMove || p.passes[good] >= goodToMove)
	if move {
		p.current = good
	}
	p.mu.Unlock()
	if move && before != "" {
		p.log.Info("the API is reached at another server", "server", good, "before", before)
		p.drop(good)
	}
}

// check asks one server whether it is ready, and remembers the answer.
func (p *Proxy) check(ctx context.Context, server string) bool {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, "https://"+server+"/readyz", nil)
	if err != nil {
		return false
	}
	ok := false
	if response, err := p.client.Do(request); err == nil {
		_, _ = io.Copy(io.Discard, io.LimitReader(response.Body, 64<<10))
		response.Body.Close()
		ok = response.StatusCode == http.StatusOK
		if !ok { // perhaps the certificate has expired with which the connection was made: the next one shows that of today
			p.client.CloseIdleConnections()
		}
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.healthy[server] = ok
	if ok {
		p.fails[server] = 0
		p.passes[server]++
	} else {
		p.fails[server]++
		p.passes[server] = 0
	}
	return ok
}
