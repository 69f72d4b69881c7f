package formation

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"net"
	"sync"
	"time"

	"github.com/atollhq/atoll/internal/retry"
)

const (
	// A connection has this long to say what it wants.
	helloTimeout = 10 * time.Second
	maxHellos    = 1024 // connections that are saying it
	// At most so many connections wait for a service to accept them, as in the queue of a kernel's listener.
	maxQueue = 512
)

// Mux shares one listener between the API server, the supervisor, and what boxes say to each other. It is a component (run.Component): it accepts while it runs.
// Connections for a service that does not accept yet wait; those for one that has closed its listener are closed.
type Mux struct {
	listener net.Listener
	log      *slog.Logger
	api      *endpoint
	others   map[string]*endpoint // by application protocol
	hellos   newcomers

	mu      sync.Mutex
	another func(net.Conn) bool
	plain   *endpoint // nil until Plain is called
}

// NewMux returns a mux for a listener, which it owns from now on.
func NewMux(l net.Listener, log *slog.Logger) *Mux {
	m := &Mux{listener: l, log: log, api: newEndpoint(l.Addr()), others: map[string]*endpoint{}, hellos: newcomers{most: maxHellos}}
	for _, protocol := range []string{Protocol, FormProtocol, PeerProtocol} {
		m.others[protocol] = newEndpoint(l.Addr())
	}
	return m
}

// API returns the listener for the API server. Connections are as the kernel gave them: nothing consumed, keep-alive as the mux's
// listener sets it. They are not *net.TCPConn, so whoever sets options of TCP on what it accepts does not reach it.
func (m *Mux) API() net.Listener { return m.api }

// OrAnother has take look at each connection that a program of this machine makes to the API, before the API server gets it. take returns false to leave
// it alone, or else when it has ended: it may have passed it on to another server, while the one here is not well. Programs that name the server
// ("kubernetes") and not only its address mean this very one, such as those that look whether it is well.
func (m *Mux) OrAnother(take func(net.Conn) bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.another = take
}

// Supervisor returns the listener for the supervisor; TLS is still to be spoken.
func (m *Mux) Supervisor() net.Listener { return m.others[Protocol] }

// Boxes returns the listener for blank boxes and members that form a site; TLS is still to be spoken.
func (m *Mux) Boxes() net.Listener { return m.others[FormProtocol] }

// Peers returns the listener for members of the datastore; TLS is still to be spoken.
func (m *Mux) Peers() net.Listener { return m.others[PeerProtocol] }

// Plain returns the listener for GET and HEAD requests in plain HTTP. Until it is called, those go to the API server,
// which refuses them.
func (m *Mux) Plain() net.Listener {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.plain == nil {
		m.plain = newEndpoint(m.listener.Addr())
	}
	return m.plain
}

func (m *Mux) plainEndpoint() *endpoint {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.plain
}

// Name implements run.Component.
func (m *Mux) Name() string { return "listener" }

// Run implements run.Component. When it ends, the port is free, and Accept of both listeners returns net.ErrClosed.
func (m *Mux) Run(ctx context.Context, ready func()) error {
	stop := context.AfterFunc(ctx, m.close)
	defer stop()
	defer m.close()
	ready()
	var wg sync.WaitGroup
	defer wg.Wait()
	failures := 0
	for {
		conn, err := m.listener.Accept()
		switch {
		case err == nil:
			if failures > 0 {
				m.log.Info("connections are accepted again")
				failures = 0
			}
			wg.Go(func() { m.sort(conn) })
		case ctx.Err() != nil:
			return nil
		case errors.Is(err, net.ErrClosed):
			return err
		default: // no file descriptors or no memory: both pass
			if failures == 0 {
				m.log.Warn("connections are not accepted", "err", err)
			}
			retry.Sleep(ctx, retry.Delay(5*time.Millisecond, time.Second, failures))
			failures++
		}
	}
}

// sort finds out what a connection wants and passes it on.
func (m *Mux) sort(conn net.Conn) {
	forget, ok := m.hellos.enter(conn)
	if !ok {
		_ = conn.Close()
		return
	}
	wants, first, err := readHello(conn, helloTimeout)
	if !forget() || err != nil {
		_ = conn.Close()
		return
	}
	to := m.api
	for _, protocol := range wants.protocols {
		if other := m.others[protocol]; other != nil {
			to = other
			break
		}
	}
	if plain := m.plainEndpoint(); plain != nil && (bytes.HasPrefix(first, []byte("GET ")) || bytes.HasPrefix(first, []byte("HEAD "))) {
		to = plain
	}
	conn = &replayed{Conn: conn, first: first}
	if to == m.api && wants.server == "" && addrOf(conn.RemoteAddr()) == addrOf(conn.LocalAddr()) {
		m.mu.Lock()
		take := m.another
		m.mu.Unlock()
		if take != nil && take(conn) {
			return
		}
	}
	if !to.offer(conn) {
		_ = conn.Close()
	}
}

// close ends everything; it may be called more than once.
func (m *Mux) close() {
	_ = m.listener.Close()
	m.hellos.close()
	_ = m.api.Close()
	if plain := m.plainEndpoint(); plain != nil {
		_ = plain.Close()
	}
	for _, other := range m.others {
		_ = other.Close()
	}
}

// endpoint is one of the listeners.
type endpoint struct {
	addr   net.Addr
	closed chan struct{}

	mu     sync.Mutex // held while the queue is closed or written to, so that no connection is left in a closed one
	ended  bool
	queued chan net.Conn
}

func newEndpoint(addr net.Addr) *endpoint {
	return &endpoint{addr: addr, closed: make(chan struct{}), queued: make(chan net.Conn, maxQueue)}
}

// Accept implements net.Listener.
func (e *endpoint) Accept() (net.Conn, error) {
	select {
	case conn := <-e.queued:
		return conn, nil
	case <-e.closed:
		return nil, &net.OpError{Op: "accept", Net: e.addr.Network(), Addr: e.addr, Err: net.ErrClosed}
	}
}

// Addr implements net.Listener.
func (e *endpoint) Addr() net.Addr { return e.addr }

// Close implements net.Listener. Connections that were not accepted are closed; those that were are not touched.
func (e *endpoint) Close() error {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.ended {
		return nil
	}
	e.ended = true
	close(e.closed)
	for {
		select {
		case conn := <-e.queued:
			_ = conn.Close()
		default:
			return nil
		}
	}
}

// offer queues a connection; it returns false when the endpoint is closed or full.
func (e *endpoint) offer(conn net.Conn) bool {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.ended {
		return false
	}
	select {
	case e.queued <- conn:
		return true
	default:
		return false
	}
}
