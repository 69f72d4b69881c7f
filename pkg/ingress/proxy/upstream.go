package proxy

import (
	"context"
	"crypto/tls"
	"errors"
	"log"
	"log/slog"
	"net"
	"net/http"
	"net/netip"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/atollhq/atoll/internal/contract/serviceimport"
	"github.com/atollhq/atoll/pkg/ingress/route"
	"github.com/atollhq/atoll/pkg/network/lantcp"
)

const (
	defaultConnectTimeout = 2 * time.Second
	defaultSendTimeout    = time.Minute
	defaultReadTimeout    = time.Minute

	// deadPeerTimeout is how long a backend's kernel may leave data or keep-alive probes unacknowledged. A node that loses
	// power resets nothing, and TCP's own limit is a quarter of an hour.
	deadPeerTimeout = 5 * time.Second
	// A POST that crosses the backend's close of an idle connection cannot be retried, so the proxy must close first.
	// Each timeout is half of the shortest common default, which leaves a margin for a busy node: gunicorn closes after
	// 2 s, and Tomcat closes an HTTP/2 connection after 20 s.
	http1IdleTimeout = time.Second
	http2IdleTimeout = 10 * time.Second

	maxIdleConns           = 2048 // of each pool
	maxResponseHeaderBytes = 256 << 10
)

// upstream holds what outlives a table on the backends' side: connection pools and the health of endpoints.
type upstream struct {
	log               *slog.Logger
	errorLog          *log.Logger
	http1, h2c, https *http.Transport
	buffers           bufferPool
	endpoints         atomic.Pointer[map[netip.AddrPort]*endpoint]
}

// dialOptions reach dial through the request's context, under dialOptionsKey.
type dialOptions struct {
	timeout time.Duration // the rule's own
	began   time.Time     // of the request
	confirm bool          // the address is an import's, and the connection must reach the other site
	rivals  []*endpoint   // may overtake the address
}

type dialOptionsKey struct{}

func newUpstream(logger *slog.Logger) *upstream {
	u := &upstream{log: logger, errorLog: log.New(libraryLog{logger}, "", 0)}
	u.setEndpoints(nil)
	dial := func(ctx context.Context, _, address string) (net.Conn, error) { return u.dial(ctx, address) }
	transport := func(idle time.Duration) *http.Transport {
		return &http.Transport{
			DialContext: dial, Protocols: new(http.Protocols), DisableCompression: true,
			MaxIdleConns: maxIdleConns, MaxIdleConnsPerHost: 1024, IdleConnTimeout: idle,
			MaxResponseHeaderBytes: maxResponseHeaderBytes, TLSHandshakeTimeout: 10 * time.Second,
			HTTP2: &http.HTTP2Config{MaxReceiveBufferPerStream: 256 << 10},
		}
	}
	u.http1, u.h2c, u.https = transport(http1IdleTimeout), transport(http2IdleTimeout), transport(http1IdleTimeout)
	u.http1.Protocols.SetHTTP1(true)
	u.h2c.Protocols.SetUnencryptedHTTP2(true)
	u.https.Protocols.SetHTTP1(true)
	u.https.Protocols.SetHTTP2(true)
	// See route.HTTPS: an Ingress names no CA and no server name to verify a pod's certificate with.
	u.https.TLSClientConfig = &tls.Config{InsecureSkipVerify: true, ClientSessionCache: tls.NewLRUClientSessionCache(0)}
	return u
}

func (u *upstream) transport(protocol route.Protocol, upgrade bool) (t *http.Transport, scheme string) {
	switch {
	case protocol == route.HTTPS:
		return u.https, "https"
	case protocol == route.H2C && !upgrade:
		return u.h2c, "http"
	}
	return u.http1, "http"
}

func (u *upstream) setEndpoints(all map[netip.AddrPort]*endpoint) { u.endpoints.Store(&all) }

// endpoint returns the current table's value for an address, or a new value.
func (u *upstream) endpoint(address netip.AddrPort) *endpoint {
	if e := (*u.endpoints.Load())[address]; e != nil {
		return e
	}
	e := newEndpoint(address)
	e.probe = func() {
		if conn, err := u.dial(context.Background(), e.address); err == nil {
			_ = conn.Close()
		}
	}
	return e
}

// observed records whether an endpoint could be reached.
func (u *upstream) observed(address netip.AddrPort, err error) {
	e := (*u.endpoints.Load())[address]
	if e == nil {
		return
	}
	_, lags := errors.AsType[overtaken](err)
	e.lagging.Store(lags)
	switch {
	case lags || e.down.Swap(err != nil) == (err != nil):
	case err != nil:
		u.log.Warn("endpoint is down", "endpoint", address, "err", err)
	default:
		u.log.Info("endpoint is up again", "endpoint", address)
	}
}

func (u *upstream) close() {
	u.setEndpoints(nil) // probes that are still running report nothing
	for _, t := range []*http.Transport{u.http1, u.h2c, u.https} {
		t.CloseIdleConnections()
	}
}

// connectError is a failure before any byte of the request was sent, so every request can be retried after it.
type connectError struct{ error }

func (e connectError) Unwrap() error { return e.error }

func (u *upstream) dial(ctx context.Context, address string) (net.Conn, error) {
	remote, err := netip.ParseAddrPort(address)
	if err != nil {
		return nil, err
	}
	options, forRequest := ctx.Value(dialOptionsKey{}).(dialOptions)
	// When a reused connection times out, http.Transport repeats a GET at the same address. The request would wait for
	// the dead node a second time before trying another endpoint.
	if at := u.endpoint(remote).timedOut.Load(); forRequest && at != nil && at.After(options.began) {
		return nil, connectError{syscall.ETIMEDOUT}
	}
	socket, err := connectFirst(ctx, remote, timeout(options.timeout, defaultConnectTimeout), options.rivals)
	conn, _ := socket.(*net.TCPConn)
	if ctx.Err() == nil {
		u.observed(remote, err)
	}
	if err == nil && options.confirm {
		if err = serviceimport.Confirm(conn, defaultConnectTimeout); err != nil {
			_ = conn.Close()
		}
	}
	if err != nil {
		return nil, connectError{err}
	}
	setUserTimeout(conn, deadPeerTimeout)
	return &backendConn{Conn: conn, tcp: conn, upstream: u, remote: remote}, nil
}

// timeout resolves a field of route.Timeouts. The result zero means no bound.
func timeout(configured, standard time.Duration) time.Duration {
	if configured == 0 {
		return standard
	}
	return max(configured, 0)
}

// bulkBytes is an amount of data that fits into the receive buffer of every backend.
const bulkBytes = 32 << 10

// backendConn notices a dead peer within deadPeerTimeout. The kernel applies that timeout to a full receive window too,
// which only means that the backend reads slowly, so the timeout is off from bulkBytes of output until the next input.
type backendConn struct {
	net.Conn
	tcp      *net.TCPConn
	upstream *upstream
	remote   netip.AddrPort

	mu              sync.Mutex
	unansweredBytes int
	watched         bool // a call of checkDelivery is due
}

func (c *backendConn) Write(p []byte) (int, error) {
	c.mu.Lock()
	if c.unansweredBytes <= bulkBytes && c.unansweredBytes+len(p) > bulkBytes {
		setUserTimeout(c.tcp, 0)
	}
	c.unansweredBytes += len(p)
	if !c.watched {
		c.watched = true
		time.AfterFunc(lagAfter, c.checkDelivery)
	}
	c.mu.Unlock()
	return c.Conn.Write(p)
}

// checkDelivery keeps further requests from the pooled connections to an endpoint whose kernel has stopped
// acknowledging. The request on this connection goes on waiting: only the acknowledgement may have been lost.
func (c *backendConn) checkDelivery() {
	c.mu.Lock()
	defer c.mu.Unlock()
	d := lantcp.Inspect(c.tcp)
	if c.watched = d.Pending && !d.Ended; !c.watched {
		return
	}
	if d.Quiet >= lagAfter {
		c.upstream.endpoint(c.remote).lagging.Store(true)
	}
	time.AfterFunc(lagAfter/4, c.checkDelivery)
}

func (c *backendConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	if err != nil && (errors.Is(err, syscall.ETIMEDOUT) || errors.Is(err, syscall.EHOSTUNREACH)) {
		c.upstream.endpoint(c.remote).timedOut.Store(new(time.Now()))
		c.upstream.observed(c.remote, err)
	}
	c.mu.Lock()
	if c.unansweredBytes > bulkBytes {
		setUserTimeout(c.tcp, deadPeerTimeout)
	}
	c.unansweredBytes = 0
	c.mu.Unlock()
	return n, err
}

// CloseWrite passes on a client's half-close of an upgraded connection.
func (c *backendConn) CloseWrite() error { return c.tcp.CloseWrite() }

// setUserTimeout sets TCP_USER_TIMEOUT. If that fails, the rule's timeouts still bound the request.
func setUserTimeout(conn *net.TCPConn, d time.Duration) {
	const tcpUserTimeout = 18 // from linux/tcp.h; package syscall lacks it on amd64
	if raw, err := conn.SyscallConn(); err == nil {
		_ = raw.Control(func(fd uintptr) {
			_ = syscall.SetsockoptInt(int(fd), syscall.IPPROTO_TCP, tcpUserTimeout, int(d.Milliseconds()))
		})
	}
}

// bufferPool implements httputil.BufferPool. It holds pointers to arrays, because putting a slice would allocate.
type bufferPool struct{ pool sync.Pool }

type buffer [32 << 10]byte

func (p *bufferPool) Get() []byte {
	if b, ok := p.pool.Get().(*buffer); ok {
		return b[:]
	}
	return new(buffer)[:]
}

func (p *bufferPool) Put(b []byte) { p.pool.Put((*buffer)(b)) }
