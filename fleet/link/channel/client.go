package channel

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
	"net/url"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/coder/websocket"
	"github.com/hashicorp/yamux"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/link/balancer"
	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/internal/retry"
)

// Identity is what a site shows to the hub.
type Identity struct {
	Certificate tls.Certificate // with its private key
	TLS         *tls.Config     // how the hub is known; see proof.Trust
	URL         string          // if set, replaces ClientConfig.URL: the site has moved
}

// ClientConfig is what the site's end needs.
type ClientConfig struct {
	URL string // of the hub, "https://hub.example"
	// Path is wire.PathChannel when empty.
	Path string
	// Identity is asked before each attempt, because certificates are renewed.
	Identity func() (Identity, error)
	// Hello is what the site says at that moment.
	Hello func() wire.Hello
	// Proxy finds the proxy, http.ProxyFromEnvironment when nil. Names and passwords in its URL are used.
	Proxy func(*http.Request) (*url.URL, error)
	// Handler answers the hub.
	Handler http.Handler
	// Online is called when a session begins, with a context that ends with it.
	Online func(ctx context.Context)
	// Dialed, if set, is called before a session carries requests. conn leads to the hub or its proxy, and must not be
	// read or written. address is the site's as the hub sees it.
	Dialed func(conn net.Conn, address string)
	// Server may be shared by many clients in one process. The client makes its own when it is nil.
	Server *Server
	// Dial replaces the way to the hub or its proxy, for tests.
	Dial func(ctx context.Context, network, address string) (net.Conn, error)
	// First is an attempt without waiting; simulated sites have their own first moment.
	FirstAfter time.Duration
	Log        *slog.Logger
}

// Client is the site's end of the channel. It is a run.Component and an http.RoundTripper for requests to the hub.
type Client struct {
	cfg       ClientConfig
	keepalive *Keepalive
	segments  segments
	budgets   budgets
	transfers transfers
	coding    atomic.Bool // the hub reads compressed requests
	transport *http.Transport
	uploads   *http.Transport // its frames yield to all others
	downloads *http.Transport // its windows grow with the uplink

	handshakes chan struct{}

	mu     sync.Mutex
	mux    *yamux.Session
	conn   *wsConn
	status Status
	over   time.Duration
	again  chan struct{} // closed to try at once
	total  [2]int64      // bytes of the sessions before
}

// Status tells how the channel is doing.
type Status struct {
	Online    bool          `json:"online"`
	Since     time.Time     `json:"since"`
	Error     string        `json:"error,omitempty"`
	Remedy    string        `json:"remedy,omitempty"` // for Error
	Refused   error         `json:"-"`                // when a person must act: why the hub does not take the site, with the remedy
	Untrusted error         `json:"-"`                // the certificate at the hub's address is from an unknown CA, as after a missed rekey
	NextTry   time.Time     `json:"nextTry,omitzero"`
	Keepalive time.Duration `json:"keepalive"`
	In        int64         `json:"bytesIn"`
	Out       int64         `json:"bytesOut"`

	// Intercepted is set while a captive portal, a proxy or a web filter keeps the site from the hub.
	Intercepted error `json:"-"`
	// BlackHole is set while the session works only because it uses small packets.
	BlackHole error `json:"-"`
}

// NewClient returns a client that does nothing until it runs.
func NewClient(cfg ClientConfig) *Client {
	if cfg.Proxy == nil {
		cfg.Proxy = http.ProxyFromEnvironment
	}
	c := &Client{cfg: cfg, keepalive: NewKeepalive(), status: Status{Since: time.Now()}, again: make(chan struct{})}
	c.handshakes = make(chan struct{}, handshakes)
	c.transport = transport(func(string) (*stream, error) { return c.open() })
	c.uploads = transport(func(string) (*stream, error) {
		st, err := c.open()
		if err == nil {
			st.bulk.Store(true)
		}
		return st, err
	})
	c.downloads = transport(func(string) (*stream, error) {
		st, err := c.open()
		if err == nil {
			st.grant(st.window.startDownload(&c.budgets.in, time.Now()))
		}
		return st, err
	})
	return c
}

func (c *Client) open() (*stream, error) {
	c.mu.Lock()
	mux, conn := c.mux, c.conn
	c.mu.Unlock()
	if mux == nil {
		return nil, ErrOffline
	}
	st, err := openStream(mux, conn)
	if err == nil {
		st.window.opened = time.Now()
	}
	return st, err
}

// Name implements run.Component.
func (c *Client) Name() string { return "hub-channel" }

// Run keeps the channel open until ctx ends. It is ready at once: a site does not need the hub.
func (c *Client) Run(ctx context.Context, ready func()) error {
	ready()
	server := c.cfg.Server
	if server == nil {
		server = NewServer(c.cfg.Log)
		defer server.Close()
	}
	defer c.transport.CloseIdleConnections()
	state := backoff{after: c.cfg.FirstAfter}
	if !c.wait(ctx, c.cfg.FirstAfter) {
		return nil
	}
	for {
		held, err := c.session(ctx, server)
		if ctx.Err() != nil {
			return nil
		}
		state = c.after(state, held, err)
		pause := state.next(chance)
		c.offline(err, pause)
		if !c.wait(ctx, pause) {
			return nil
		}
	}
}

// after says what an attempt has taught about the next one.
func (c *Client) after(was backoff, held bool, err error) backoff {
	next := backoff{failures: was.failures + 1, refused: errors.Is(err, ErrRefused) || errors.Is(err, ErrSuperseded)}
	next.intercepted = errors.Is(err, balancer.ErrIntercepted) || errors.Is(err, balancer.ErrOldTLS) || errors.As(err, new(x509.UnknownAuthorityError))
	next.unreached = errors.As(err, new(unreachedError))
	// The failures during a cut say nothing about the hub, so the first error after the cut is retried soon.
	if held || (was.unreached && !next.unreached) {
		next.failures = 1
	}
	c.mu.Lock()
	next.over = c.over
	c.mu.Unlock()
	var busy *busyError
	if errors.As(err, &busy) {
		next.after = busy.after
	}
	return next
}

// busyError is an answer that names the time of the next attempt.
type busyError struct {
	after time.Duration
	text  string
}

func (e *busyError) Error() string { return e.text }

func (c *Client) wait(ctx context.Context, pause time.Duration) bool {
	c.mu.Lock()
	again := c.again
	c.mu.Unlock()
	timer := time.NewTimer(pause)
	defer timer.Stop()
	select {
	case <-timer.C:
	case <-again:
	case <-ctx.Done():
		return false
	}
	return ctx.Err() == nil
}

// Retry tries at once, because something has changed: a new certificate, another leader, a line that is back.
func (c *Client) Retry() {
	c.mu.Lock()
	defer c.mu.Unlock()
	close(c.again)
	c.again = make(chan struct{})
}

// Hangup ends the session; the client connects again by itself.
func (c *Client) Hangup() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.conn != nil {
		_ = c.conn.Close()
	}
}

// Obey takes what the hub wishes of the connection.
func (c *Client) Obey(w wire.Welcome) {
	c.keepalive.Bound(time.Duration(w.KeepaliveMin)*time.Second, min(time.Duration(w.KeepaliveMax)*time.Second, KeepaliveMax))
	c.budgets.in.Set(w.BytesPerSecond)
	c.budgets.out.Set(w.BytesPerSecond)
	c.mu.Lock()
	defer c.mu.Unlock()
	c.over = min(max(0, time.Duration(w.ReconnectOver)*time.Second), retryMost)
}

// Status tells how the channel is doing.
func (c *Client) Status() Status {
	c.mu.Lock()
	defer c.mu.Unlock()
	s := c.status
	s.Keepalive, s.BlackHole = c.keepalive.Pause(), c.segments.blackHole()
	s.In, s.Out = c.total[0], c.total[1]
	if c.conn != nil {
		s.In, s.Out = s.In+c.conn.in.Load(), s.Out+c.conn.out.Load()
	}
	return s
}

func (c *Client) offline(err error, pause time.Duration) {
	c.mu.Lock()
	was := c.status
	c.status = Status{Since: was.Since, Error: reason(err), Remedy: remedy.Of(err), NextTry: time.Now().Add(pause)}
	if was.Online {
		c.status.Since = time.Now()
	}
	if errors.Is(err, ErrRefused) || errors.Is(err, balancer.ErrOldTLS) {
		c.status.Refused = err
	}
	if errors.As(err, new(x509.UnknownAuthorityError)) {
		c.status.Untrusted = err
	}
	if errors.Is(err, balancer.ErrIntercepted) || errors.Is(err, balancer.ErrNoWebSocket) {
		c.status.Intercepted = err
	}
	c.mu.Unlock()
	if was.Online || was.Error != reason(err) { // a line that stays cut is said once
		log := c.cfg.Log
		if try := remedy.Of(err); try != "" {
			log = log.With("try", try)
		}
		log.Info("no channel to the hub", "err", reason(err), "retry", pause.Round(time.Second))
	}
}

func reason(err error) string {
	if err == nil {
		return "the connection has ended"
	}
	return err.Error()
}

// session opens a connection and stays with it until it ends. held tells that it had come about.
func (c *Client) session(ctx context.Context, server *Server) (held bool, err error) {
	dialed := time.Now()
	ws, err := c.dial(ctx)
	if err != nil {
		return false, err
	}
	c.coding.Store(ws.Subprotocol() == callsProtocol) // the replies to calls have no header that could announce it
	conn := server.newConn(ws, c.cfg.Hello().Site, c.cfg.Handler, streamsOfHub)
	conn.budgets = &c.budgets
	mux, err := newSiteMux(conn, time.Since(dialed), c.cfg.Log)
	if err != nil {
		_ = conn.Close()
		return false, err
	}
	began := time.Now()
	c.mu.Lock()
	c.mux, c.conn = mux, conn
	c.status = Status{Online: true, Since: began}
	c.mu.Unlock()
	c.cfg.Log.Info("channel to the hub is open")

	here, cancel := context.WithCancel(ctx)
	stop := context.AfterFunc(here, func() { _ = conn.Close() })
	var wg sync.WaitGroup
	wg.Go(func() { c.keepAlive(here, mux, conn) })
	wg.Go(func() { c.watchBlackHole(here) })
	if c.cfg.Online != nil {
		wg.Go(func() { c.cfg.Online(here) })
	}
	acceptErr := server.accept(mux, conn.peer)
	c.learnIdleTimeout(conn)
	cancel()
	stop()
	_ = mux.Close()
	c.mu.Lock()
	c.mux, c.conn = nil, nil
	c.total[0] += conn.in.Load()
	c.total[1] += conn.out.Load()
	c.mu.Unlock()
	wg.Wait()
	c.segments.ended(conn.cause())
	return true, explain(conn.cause(), acceptErr)
}

// learnIdleTimeout looks at a connection that has just ended, unless the site or the hub ended it on purpose.
func (c *Client) learnIdleTimeout(conn *wsConn) {
	cause, silence := conn.cause(), time.Since(conn.lastHeard())
	if cause == nil || errors.Is(cause, net.ErrClosed) || websocket.CloseStatus(cause) >= closeSuperseded {
		return
	}
	if c.keepalive.closedAfter(silence) {
		c.cfg.Log.Info("a load balancer or proxy closes idle connections; pinging more often",
			"timeout", silence.Round(time.Second), "interval", c.keepalive.Pause().Round(time.Second))
	}
}

// keepAlive pings when nothing was heard for as long as the path is known to allow.
func (c *Client) keepAlive(ctx context.Context, mux *yamux.Session, conn *wsConn) {
	for {
		pause := c.keepalive.Pause()
		silent := time.Since(conn.lastHeard())
		if !retry.Sleep(ctx, max(pause-silent, time.Millisecond)) {
			return
		}
		if silent = time.Since(conn.lastHeard()); silent < pause {
			continue
		}
		if _, err := mux.Ping(); err != nil {
			if ctx.Err() == nil {
				c.keepalive.Died(pause)
			}
			_ = conn.Close()
			return
		}
		c.keepalive.Held(pause)
	}
}

// explain turns the end of a connection into an error that says why.
func explain(cause, accept error) error {
	var closed websocket.CloseError
	if !errors.As(cause, &closed) {
		if cause != nil && !errors.Is(cause, net.ErrClosed) && !errors.Is(cause, io.EOF) {
			return fmt.Errorf("connection to the hub: %w", cause)
		}
		if accept != nil && !errors.Is(accept, yamux.ErrSessionShutdown) && !errors.Is(accept, io.EOF) {
			return fmt.Errorf("connection to the hub: %w", accept)
		}
		return errors.New("the connection to the hub has ended")
	}
	switch closed.Code {
	case websocket.StatusNormalClosure, websocket.StatusGoingAway:
		return errors.New("the connection to the hub has ended")
	case closeSuperseded:
		return fmt.Errorf("%w: %s", ErrSuperseded, closed.Reason)
	case closeRevoked, closeTooMuch:
		return fmt.Errorf("%w: %s", ErrRefused, closed.Reason)
	case closeReconnect:
		if seconds, err := strconv.Atoi(closed.Reason); err == nil && seconds > 0 && seconds <= int(retryMost.Seconds()) {
			return &busyError{after: time.Duration(seconds) * time.Second, text: "the hub restarts"}
		}
	}
	return fmt.Errorf("the hub has closed the connection: %s", wire.OneLine(closed.Reason))
}

// RoundTrip sends a request to the hub. What it reads of blobs counts against the site's budget.
func (c *Client) RoundTrip(r *http.Request) (*http.Response, error) {
	if calls := c.calls(); calls != nil {
		if body, ok := callBody(r); ok {
			return calls.roundTrip(r, body)
		}
	}
	class := classOf(r.URL.Path)
	switch {
	case class.upgraded:
		return c.roundTripUpgraded(r)
	case class.codedBytes > 0:
		return c.exchange(r, class.codedBytes)
	case class.transfer == upload:
		return c.transfers.run(c.uploads, r)
	case class.transfer == background:
		return c.transfers.runBehind(c.uploads, r)
	case class.transfer != download:
		return c.transport.RoundTrip(r)
	}
	answer, err := c.downloads.RoundTrip(r)
	if err == nil {
		answer.Body = c.transfers.watch(c.budgets.in.Reader(r.Context(), answer.Body))
	}
	return answer, err
}

// calls is nil without a session, and with a hub that does not know calls.
func (c *Client) calls() *calls {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.conn == nil {
		return nil
	}
	return c.conn.calls
}

// exchange sends a control document and receives one, both compressed if the hub can.
func (c *Client) exchange(r *http.Request, limit int64) (answer *http.Response, err error) {
	r = r.Clone(r.Context())
	r.Header.Set("Accept-Encoding", codingZstd)
	r.Header.Set("User-Agent", "") // the hello has said it
	if c.coding.Load() {
		if r, err = encodeRequest(r); err != nil {
			return nil, err
		}
	}
	if answer, err = c.send(r); err != nil {
		return nil, err
	}
	c.coding.Store(answer.Header.Get(headerCoding) == codingZstd)
	return answer, decodeAnswer(answer, max(limit, wire.MaxHello))
}

func (c *Client) send(r *http.Request) (*http.Response, error) {
	if !isSmall(r) {
		return c.transport.RoundTrip(r)
	}
	st, err := c.open()
	if err != nil {
		return nil, err
	}
	return roundTripSmall(st, r)
}

// BaseURL begins the addresses of requests over the channel.
const BaseURL = "http://" + hubHost

const hubHost = "hub"
