// Package hubside gives programs outside the sites a local way to exported Services: a forwarded port, or an HTTP proxy.
package hubside

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httputil"
	"sync"
	"time"

	"github.com/atollhq/atoll/fleet/internal/mcs/flow"
	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/internal/stream"
)

// Side outlives failures of single connections, because sites come and go.
type Side struct {
	Dial func(context.Context, flow.Target) (*stream.Conn, error)
	// Errors receives why a connection was refused: a client of Forward only sees a reset.
	Errors io.Writer

	mu   sync.Mutex
	last string // written to Errors since the latest success
}

func (s *Side) dial(ctx context.Context, target flow.Target) (*stream.Conn, error) {
	conn, err := s.Dial(ctx, target)
	s.mu.Lock()
	defer s.mu.Unlock()
	if err == nil {
		s.last = ""
	} else if err.Error() != s.last && ctx.Err() == nil {
		s.last = err.Error()
		remedy.Fprint(s.Errors, err)
	}
	return conn, err
}

// Forward connects every client of a TCP listener to target, until ctx ends. It connects once at the start to show a
// mistake early, but goes on after a failure: the site may only be away.
func (s *Side) Forward(ctx context.Context, l net.Listener, target flow.Target) error {
	var wg sync.WaitGroup
	defer wg.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(ctx, func() { _ = l.Close() })()
	wg.Go(func() {
		if remote, err := s.dial(ctx, target); err == nil {
			_ = remote.Close()
		}
	})
	for {
		client, err := l.Accept()
		if err != nil {
			if ctx.Err() != nil {
				return nil
			}
			return fmt.Errorf("accept a client: %w", err)
		}
		wg.Go(func() {
			if remote, err := s.dial(ctx, target); err == nil {
				flow.Carry(ctx, remote, client)
			} else {
				flow.Reset(client.(*net.TCPConn))
			}
		})
	}
}

// Proxy serves the clients of an HTTP proxy until ctx ends.
func (s *Side) Proxy(ctx context.Context, l net.Listener) error {
	dial := func(ctx context.Context, _, address string) (net.Conn, error) {
		target, err := flow.ParseAddress(address)
		if err != nil {
			return nil, &stream.RefusedError{Status: http.StatusBadRequest, Detail: err.Error()}
		}
		conn, err := s.dial(ctx, target)
		if err != nil {
			return nil, err
		}
		return conn, nil
	}
	quiet := log.New(io.Discard, "", 0)
	// A kept connection to a site that is cut off would hang, where a new one fails within 2 s.
	transport := &http.Transport{DialContext: dial, DisableKeepAlives: true, DisableCompression: true}
	plain := &httputil.ReverseProxy{
		Rewrite:   func(p *httputil.ProxyRequest) { p.Out.URL.RawQuery = p.In.URL.RawQuery },
		Transport: transport, FlushInterval: -1, ErrorHandler: refuse, ErrorLog: quiet,
	}
	server := &http.Server{ReadHeaderTimeout: 30 * time.Second, IdleTimeout: 2 * time.Minute, ErrorLog: quiet}
	server.Handler = http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch {
		case r.Method == http.MethodConnect:
			if remote, err := dial(r.Context(), "tcp", r.Host); err == nil {
				connect(ctx, w, remote.(*stream.Conn))
			} else {
				refuse(w, r, err)
			}
		case r.URL.Scheme == "http":
			plain.ServeHTTP(w, r)
		default:
			http.Error(w, "this is an HTTP proxy: set http_proxy to its address", http.StatusBadRequest)
		}
	})
	defer context.AfterFunc(ctx, func() { _ = server.Close() })()
	if err := server.Serve(l); !errors.Is(err, http.ErrServerClosed) {
		return err
	}
	return nil
}

func connect(ctx context.Context, w http.ResponseWriter, remote *stream.Conn) {
	client, buffered, err := http.NewResponseController(w).Hijack()
	if err != nil {
		remote.Abort(err)
		return
	}
	// A client may send its first bytes without waiting for the answer. Carry notices if either write has failed.
	early, _ := buffered.Peek(buffered.Reader.Buffered())
	_, _ = remote.Write(early)
	_, _ = io.WriteString(client, "HTTP/1.1 200 OK\r\n\r\n")
	flow.Carry(ctx, remote, client)
}

func refuse(w http.ResponseWriter, _ *http.Request, err error) {
	w.Header().Set("Content-Type", "text/plain; charset=utf-8")
	w.Header().Set("X-Content-Type-Options", "nosniff")
	w.WriteHeader(stream.StatusOf(err, http.StatusBadGateway))
	remedy.Fprint(w, err)
}
