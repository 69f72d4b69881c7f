package channel

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"net"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/yamux"

	"github.com/atollhq/atoll/fleet/api/wire"
)

// Server answers the requests that come over streams, of one session or of thousands: an idle session costs it nothing.
type Server struct {
	http    *http.Server
	log     *slog.Logger
	buffers sync.Pool // of *bytes.Buffer, for the few sessions that are writing
	streams chan net.Conn
	closed  chan struct{}
	once    sync.Once
	done    chan struct{}
}

type streamKey struct{}

// servedStream is a stream with what its session knows.
type servedStream struct {
	*stream
	peer *peer
}

// peer is one end of a session, as far as serving goes.
type peer struct {
	handler http.Handler
	limit   int
	conn    *wsConn
	bulk    chan struct{}

	appStreams atomic.Int32

	mu       sync.Mutex
	open     int
	refusals int
}

func newPeer(conn *wsConn, handler http.Handler, limit int) *peer {
	return &peer{conn: conn, handler: handler, limit: limit, bulk: make(chan struct{}, bulkAtOnce)}
}

// NewServer returns a server that runs until Close.
func NewServer(log *slog.Logger) *Server {
	s := &Server{log: log, streams: make(chan net.Conn), closed: make(chan struct{}), done: make(chan struct{})}
	s.buffers.New = func() any { return new(bytes.Buffer) }
	s.http = &http.Server{
		Handler:           http.HandlerFunc(serveStream),
		ReadHeaderTimeout: 20 * time.Second, ReadTimeout: 10 * time.Minute, WriteTimeout: time.Hour, IdleTimeout: time.Second,
		MaxHeaderBytes: headerBytes,
		ConnContext: func(ctx context.Context, c net.Conn) context.Context {
			return context.WithValue(ctx, streamKey{}, c.(*servedStream))
		},
		ErrorLog: slog.NewLogLogger(log.Handler(), slog.LevelDebug),
	}
	s.http.SetKeepAlivesEnabled(false) // a stream costs nothing to open, and an idle one memory
	go func() {
		defer close(s.done)
		_ = s.http.Serve(streamListener{s})
	}()
	return s
}

// Close stops serving and waits until no request is being answered by the server's own goroutines.
func (s *Server) Close() {
	s.once.Do(func() { close(s.closed) })
	_ = s.http.Close()
	<-s.done
}

type streamListener struct{ s *Server }

func (l streamListener) Accept() (net.Conn, error) {
	select {
	case c := <-l.s.streams:
		return c, nil
	case <-l.s.closed:
		return nil, net.ErrClosed
	}
}
func (l streamListener) Close() error   { l.s.once.Do(func() { close(l.s.closed) }); return nil }
func (l streamListener) Addr() net.Addr { return streamAddr{} }

type streamAddr struct{}

func (streamAddr) Network() string { return "channel" }
func (streamAddr) String() string  { return "channel" }

func serveStream(w http.ResponseWriter, r *http.Request) {
	st := r.Context().Value(streamKey{}).(*servedStream)
	p := st.peer
	w.Header()["Date"] = nil // nobody reads it, and it is paid for on many lines
	class := classOf(r.URL.Path)
	if class.upgraded {
		serveUpgraded(w, r, st)
		return
	}
	if class.bulk {
		st.bulk.Store(true)
		select {
		case p.bulk <- struct{}{}:
			defer func() { <-p.bulk }()
		case <-r.Context().Done():
			return
		}
	}
	st.last.Store(r.URL.Path == wire.PathPoke)
	if class.codedBytes > 0 {
		defer st.last.Store(true)
		serveCoded(w, r, class.codedBytes, p.handler)
		return
	}
	p.handler.ServeHTTP(w, r)
}

// errTooMany ends the session of a peer that does not mind limits.
var errTooMany = errors.New("too many streams")

// accept hands the streams of a session to the server until the session ends.
func (s *Server) accept(mux *yamux.Session, p *peer) error {
	for {
		st, err := mux.AcceptStream()
		if err != nil {
			return err
		}
		if ok, kill := p.take(); !ok {
			_ = st.Close()
			if kill {
				return errTooMany
			}
			continue
		}
		conn := &servedStream{peer: p, stream: newStream(st, p.conn)}
		conn.closed = p.put
		select {
		case s.streams <- conn:
		case <-s.closed:
			_ = conn.Close()
			return net.ErrClosed
		}
	}
}

func (p *peer) take() (ok, kill bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.open >= p.limit {
		p.refusals++
		return false, p.refusals > refusalsToKill
	}
	p.open++
	return true, false
}

// refuse closes all further streams at once.
func (p *peer) refuse() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.limit = 0
}

func (p *peer) put() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.open--
	p.refusals = max(0, p.refusals-1)
}

// transport sends requests over the streams that open returns.
func transport(open func(host string) (*stream, error)) *http.Transport {
	return &http.Transport{
		DialContext: func(_ context.Context, _, address string) (net.Conn, error) {
			host, _, err := net.SplitHostPort(address)
			if err != nil {
				return nil, err
			}
			st, err := open(host)
			if err != nil {
				return nil, err
			}
			return st, nil
		},
		DisableKeepAlives: true, DisableCompression: true, MaxResponseHeaderBytes: headerBytes,
		ResponseHeaderTimeout: answerTimeout, ReadBufferSize: 4 << 10, WriteBufferSize: 4 << 10,
	}
}

func openStream(mux *yamux.Session, conn *wsConn) (*stream, error) {
	st, err := mux.OpenStream()
	if err != nil {
		return nil, errors.Join(ErrOffline, err)
	}
	return newStream(st, conn), nil
}
