package proxy

import (
	"context"
	"crypto/tls"
	"log"
	"net"
	"net/http"
	"sync"
	"sync/atomic"
	"time"
)

// listener serves one socket. Each accepted connection uses TLS or not as the current router says, so a port can change
// its protocol without being closed.
type listener struct {
	net.Listener
	proxy    *Proxy
	server   *http.Server
	tls      *tls.Config
	router   atomic.Pointer[router]
	draining atomic.Bool
	served   chan struct{} // closed when the server accepts no more connections

	// The server forgets a connection that is upgraded to a WebSocket, so the listener tracks connections itself.
	open  sync.WaitGroup
	conns sync.Map // of *clientConn
}

type connKey struct{}

func (p *Proxy) serve(socket net.Listener, r *router) *listener {
	l := &listener{Listener: socket, proxy: p, served: make(chan struct{})}
	l.router.Store(r)
	l.tls = &tls.Config{
		MinVersion: tls.VersionTLS12,
		NextProtos: []string{"h2", "http/1.1"},
		GetCertificate: func(hello *tls.ClientHelloInfo) (*tls.Certificate, error) {
			return l.router.Load().certificate(hello), nil
		},
		GetConfigForClient: l.configFor,
	}
	var protocols http.Protocols
	protocols.SetHTTP1(true)
	protocols.SetHTTP2(true)
	protocols.SetUnencryptedHTTP2(true)
	l.server = &http.Server{
		Handler:           l,
		Protocols:         &protocols,
		MaxHeaderBytes:    p.Limits.HeaderBytes,
		ReadHeaderTimeout: p.Limits.HeaderTimeout,
		IdleTimeout:       p.Limits.IdleTimeout,
		ErrorLog:          log.New(libraryLog{p.log}, "", 0),
		// The windows bound the unread request bodies that one connection can make the proxy buffer.
		HTTP2: &http.HTTP2Config{
			MaxConcurrentStreams: 250, MaxReadFrameSize: 64 << 10,
			MaxReceiveBufferPerConnection: 1 << 20, MaxReceiveBufferPerStream: 256 << 10,
		},
		ConnContext: func(ctx context.Context, c net.Conn) context.Context {
			return context.WithValue(ctx, connKey{}, unwrap(c))
		},
		ConnState: func(c net.Conn, state http.ConnState) { unwrap(c).stateChanged(c, state) },
	}
	go func() {
		defer close(l.served)
		if err := l.server.Serve(l); !l.draining.Load() {
			// Serve retries temporary errors itself. Without a working socket, a restart is the only repair.
			panic("accept connections on " + socket.Addr().String() + ": " + err.Error())
		}
	}()
	return l
}

// configFor adapts the handshake to the current table. The copy shares the keys of session tickets with the original.
func (l *listener) configFor(hello *tls.ClientHelloInfo) (*tls.Config, error) {
	r, config := l.router.Load(), l.tls.Clone()
	config.CipherSuites = r.cipherSuites
	if host := r.hosts.find(hostName(hello.ServerName)); host != nil && host.clientCAs != nil {
		askForCertificate(config, host.clientCAs)
	}
	return config, nil
}

// Accept implements net.Listener for the server.
func (l *listener) Accept() (net.Conn, error) {
	for {
		socket, err := l.Listener.Accept()
		if err != nil {
			return nil, err
		}
		c := newClientConn(socket, l)
		r, limits := l.router.Load(), l.proxy.Limits
		if inRanges(r.trustedProxies, c.client) { // a proxy carries the connections of many clients
			limits.ConnectionsPerClient = limits.Connections
		}
		secure := r.secure
		if !l.proxy.clients.admit(c.client, limits) {
			l.proxy.log.Warn("connection limit reached", "client", c.client)
			if !secure {
				writeStatus(socket, http.StatusServiceUnavailable) // a new socket's buffer has room, so this cannot block
			}
			_ = socket.Close()
			continue
		}
		l.open.Add(1)
		l.conns.Store(c, nil)
		if !secure {
			return c, nil
		}
		c.tls = tls.Server(c, l.tls)
		return c.tls, nil
	}
}

func (l *listener) forget(c *clientConn) {
	l.conns.Delete(c)
	l.proxy.clients.release(c.client)
	l.open.Done()
}

func (l *listener) stopAccepting() {
	l.draining.Store(true)
	_ = l.Close()
	<-l.served
}

// drain returns when all connections have ended. It closes them when abort is closed or the time is up.
func (l *listener) drain(abort <-chan struct{}) {
	ended := make(chan struct{})
	go func() {
		l.open.Wait()
		close(ended)
	}()
	wait := func(d time.Duration) {
		select {
		case <-ended:
		case <-abort:
		case <-time.After(d):
		}
	}
	wait(l.proxy.Limits.DrainGrace)
	// With a context that has ended, Shutdown closes idle connections and sends GOAWAY, but does not wait.
	now, cancel := context.WithCancel(context.Background())
	cancel()
	_ = l.server.Shutdown(now)
	wait(l.proxy.Limits.DrainTimeout)
	for c := range l.conns.Range {
		_ = c.(*clientConn).Close()
	}
	<-ended
}
