package channel

import (
	"crypto/x509"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"net/http"
	"strconv"
	"sync"
	"time"

	"github.com/coder/websocket"
	"github.com/hashicorp/yamux"
	"golang.org/x/time/rate"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/link/proof"
	"github.com/atollhq/atoll/fleet/link/siteauth"
	"github.com/atollhq/atoll/internal/remedy"
)

// ListenerConfig is what the hub's end needs.
type ListenerConfig struct {
	// Authenticate decides who a caller is. leaf was proven by TLS or by a signature, but nothing else about it is checked. The
	// error is shown to the site.
	Authenticate func(r *http.Request, leaf *x509.Certificate, hello wire.Hello) (site string, err error)
	// Handler answers the requests of a site over its session.
	Handler func(site string, hello wire.Hello) http.Handler
	// Changed is told when a site comes and goes; for one site in order. It must not block for long.
	Changed func(site string, online bool, hello wire.Hello)
	// Nonces for sites whose certificate TLS does not show. Hubs behind one balancer share the key.
	Nonces *proof.Nonces
	// Silence is after how long a session counts as dead of which nothing was heard; 11 minutes when zero, which is more than the
	// longest pause that a site takes between two pings.
	Silence time.Duration
	// PerSecond is how many upgrades are taken; the others are asked to come back. 500 when zero.
	PerSecond int
	Log       *slog.Logger
}

// Listener is the hub's end of all channels. It is the http.Handler of wire.PathChannel.
type Listener struct {
	cfg       ListenerConfig
	server    *Server
	transport *http.Transport
	muxConfig *yamux.Config
	frames    sync.Pool // of *[]byte, for the few sessions that are receiving
	limiter   *rate.Limiter
	stop      chan struct{}
	running   sync.WaitGroup

	mu       sync.Mutex
	sessions map[string]*session
	stopped  bool
}

// session is one site that is connected.
type session struct {
	site  string
	hello wire.Hello
	conn  *wsConn
	mux   lazyMux
	since time.Time
	gone  chan struct{} // closed when the end of the session has been told
	once  sync.Once
}

// NewListener returns a listener that works until Close.
func NewListener(cfg ListenerConfig) *Listener {
	if cfg.Silence == 0 {
		cfg.Silence = 11 * time.Minute
	}
	if cfg.PerSecond == 0 {
		cfg.PerSecond = 500
	}
	if cfg.Nonces == nil {
		cfg.Nonces = proof.NewNonces(nil)
	}
	if cfg.Changed == nil {
		cfg.Changed = func(string, bool, wire.Hello) {}
	}
	l := &Listener{cfg: cfg, server: NewServer(cfg.Log), stop: make(chan struct{}), sessions: map[string]*session{}}
	l.limiter = rate.NewLimiter(rate.Limit(cfg.PerSecond), cfg.PerSecond)
	l.muxConfig = muxConfig(cfg.Log)
	l.frames.New = func() any { return new(make([]byte, 4*pieceBytes)) }
	l.transport = transport(l.open)
	l.transport.ResponseHeaderTimeout = 0 // people follow logs in which nothing is written for hours, and headers come with the first line
	l.running.Go(l.sweep)
	return l
}

// open opens a stream to a site. Errors: ErrOffline.
func (l *Listener) open(site string) (st *stream, err error) {
	s := l.session(site)
	if s == nil {
		return nil, fmt.Errorf("site %s: %w", site, ErrOffline)
	}
	err = s.mux.use(func(mux *yamux.Session) (err error) {
		if mux.NumStreams()-int(s.conn.upgraded.Load()) >= streamsOfHub {
			return fmt.Errorf("site %s: %w", site, errTooMany)
		}
		st, err = openStream(mux, s.conn)
		return err
	})
	if errors.Is(err, yamux.ErrSessionShutdown) {
		err = fmt.Errorf("site %s: %w", site, ErrOffline)
	}
	return st, err
}

// ServeHTTP upgrades a request of a site.
func (l *Listener) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if !l.limiter.Allow() {
		w.Header().Set("Retry-After", strconv.Itoa(1+rand.IntN(10)))
		problem(w, http.StatusServiceUnavailable, errors.New("too many sites at once"))
		return
	}
	hello, raw, err := helloOf(r)
	if err != nil {
		problem(w, http.StatusBadRequest, err)
		return
	}
	leaf, proven, err := siteauth.Caller(r, l.cfg.Nonces, raw)
	if err != nil {
		l.challenge(w, err)
		return
	}
	site, err := l.cfg.Authenticate(r, leaf, hello)
	if err != nil && !proven { // the certificate may be the balancer's
		l.challenge(w, err)
		return
	}
	if err != nil {
		problem(w, http.StatusForbidden, err)
		return
	}
	if s := l.session(site); s != nil && s.hello.Epoch > hello.Epoch {
		problem(w, http.StatusConflict, fmt.Errorf("%w: %s, in epoch %d", ErrSuperseded, s.hello.Node, s.hello.Epoch))
		return
	}
	setAddress(w, r)
	small := &smallHijack{ResponseWriter: w}
	ws, err := websocket.Accept(small, r, &websocket.AcceptOptions{Subprotocols: []string{callsProtocol}})
	if err != nil {
		l.cfg.Log.Debug("upgrade of a site failed", "site", site, "err", err)
		return
	}
	tune(small.conn)
	hello.Site = site
	if !l.begin() {
		_ = ws.CloseNow()
		return
	}
	if r.TLS != nil {
		// The connection shares this slice, and would keep 3 KiB of parsed certificates that nothing reads after an upgrade.
		clear(r.TLS.PeerCertificates)
	}
	s := &session{site: site, hello: hello, since: time.Now(), gone: make(chan struct{})}
	go l.start(s, ws) // return at once, so that the HTTP server releases its buffers
}

// begin counts a session that Stop waits for; false when there are to be no more.
func (l *Listener) begin() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.stopped {
		l.running.Add(1)
	}
	return !l.stopped
}

func (l *Listener) challenge(w http.ResponseWriter, err error) {
	w.Header().Set(wire.HeaderNonce, l.cfg.Nonces.New())
	problem(w, http.StatusUnauthorized, err)
}

func helloOf(r *http.Request) (h wire.Hello, raw []byte, err error) {
	raw, err = base64.StdEncoding.DecodeString(r.Header.Get(wire.HeaderHello))
	if err != nil || len(raw) == 0 || len(raw) > wire.MaxHello {
		return h, nil, errors.New("the request has no hello")
	}
	if err := wire.Unmarshal(raw, &h); err != nil {
		return h, nil, fmt.Errorf("read the hello: %w", err)
	}
	return h, raw, nil
}

// start registers a session that begin has counted, and starts receiving.
func (l *Listener) start(s *session, ws *websocket.Conn) {
	s.conn = l.server.newConn(ws, hubHost, l.cfg.Handler(s.site, s.hello), streamsOfSite)
	s.mux = lazyMux{conn: s.conn, config: l.muxConfig, buffers: &l.frames, started: func(mux *yamux.Session) {
		l.running.Go(func() { l.serve(s, mux) })
	}}
	if !l.enter(s) {
		s.close(closeSuperseded, "a newer one is connected")
		l.running.Done()
		return
	}
	l.cfg.Changed(s.site, true, s.hello)
	go l.receive(s) // on a new stack, because Changed may have grown this one
}

// receive reads from a site until the connection ends.
func (l *Listener) receive(s *session) {
	var err error
	for err == nil {
		err = s.mux.receive()
	}
	if errors.Is(err, errTooMany) {
		l.cutOff(s)
	}
	s.mux.close()
	l.leave(s)
	l.running.Done()
}

func (l *Listener) cutOff(s *session) {
	l.cfg.Log.Warn("a site opens too many streams and was cut off", "site", s.site, "node", s.hello.Node)
	s.close(closeTooMuch, "too many streams")
}

// serve answers a site's requests until the yamux session ends.
func (l *Listener) serve(s *session, mux *yamux.Session) {
	if err := l.server.accept(mux, s.conn.peer); errors.Is(err, errTooMany) {
		l.cutOff(s)
	}
	_ = mux.Close() // and the connection, unless the session has ended for being idle
}

// enter puts a session in the place of an older one, and waits until that has ended, so that news of one site come in order.
func (l *Listener) enter(s *session) bool {
	for {
		l.mu.Lock()
		old := l.sessions[s.site]
		if l.stopped || old != nil && old.hello.Epoch > s.hello.Epoch {
			l.mu.Unlock()
			return false
		}
		if old == nil {
			l.sessions[s.site] = s
			l.mu.Unlock()
			return true
		}
		l.mu.Unlock()
		go old.close(closeSuperseded, "server "+s.hello.Node+" of the site has connected")
		old.conn.peer.refuse()
		select {
		case <-old.gone:
		case <-time.After(2 * time.Second): // the other end does not answer: no more courtesy
			_ = old.conn.Close()
			<-old.gone
		}
	}
}

func (l *Listener) leave(s *session) {
	l.cfg.Changed(s.site, false, s.hello)
	l.mu.Lock()
	delete(l.sessions, s.site)
	l.mu.Unlock()
	close(s.gone)
}

// close tells the site why its session ends, and ends it.
func (s *session) close(code websocket.StatusCode, reason string) {
	s.once.Do(func() {
		_ = s.conn.ws.Close(code, reason[:min(len(reason), 120)])
		s.mux.close()
	})
}

func (l *Listener) session(site string) *session {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.sessions[site]
}

// sweep ends sessions of which nothing was heard for too long.
func (l *Listener) sweep() {
	tick := time.NewTicker(max(l.cfg.Silence/20, time.Millisecond))
	defer tick.Stop()
	for {
		select {
		case <-l.stop:
			return
		case <-tick.C:
		}
		for _, s := range l.all() {
			if time.Since(s.conn.lastHeard()) > l.cfg.Silence {
				_ = s.conn.Close() // nobody reads reasons there
			}
		}
	}
}

func (l *Listener) all() []*session {
	l.mu.Lock()
	defer l.mu.Unlock()
	out := make([]*session, 0, len(l.sessions))
	for _, s := range l.sessions {
		out = append(out, s)
	}
	return out
}

func problem(w http.ResponseWriter, status int, err error) {
	w.Header().Set("Content-Type", "application/problem+json")
	w.WriteHeader(status)
	_ = json.NewEncoder(w).Encode(wire.Problem{Status: status, Detail: err.Error(), Remedy: remedy.Of(err)})
}
