package proxy

import (
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/netip"
	"os"
	"sync"
	"sync/atomic"
	"time"
)

// clientConn is a client's TCP connection, below TLS.
type clientConn struct {
	net.Conn
	listener   *listener
	client     netip.Addr
	clientText string
	tls        *tls.Conn // nil on an HTTP listener
	identity   atomic.Pointer[clientIdentity]

	timedOut  atomic.Bool // the last read ran into its deadline
	idle      atomic.Bool // between two requests
	dismissed atomic.Bool // a response has announced the end, and may still be in a buffer
	closed    sync.Once
}

func newClientConn(socket net.Conn, l *listener) *clientConn {
	c := &clientConn{Conn: socket, listener: l}
	if remote, ok := socket.RemoteAddr().(*net.TCPAddr); ok {
		c.client = remote.AddrPort().Addr().Unmap().WithZone("")
	}
	c.clientText = c.client.String()
	return c
}

func unwrap(c net.Conn) *clientConn {
	if secure, ok := c.(*tls.Conn); ok {
		c = secure.NetConn()
	}
	return c.(*clientConn)
}

func (c *clientConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	c.timedOut.Store(err != nil && errors.Is(err, os.ErrDeadlineExceeded))
	return n, err
}

// stateChanged answers 408 to an incomplete request header, which net/http would answer with 400 or not at all. The
// server reports StateActive when it has read some of a header and has stopped reading, whatever the reason.
func (c *clientConn) stateChanged(top net.Conn, state http.ConnState) {
	c.idle.Store(state == http.StateIdle)
	if c.timedOut.Swap(false) && state == http.StateActive {
		writeStatus(top, http.StatusRequestTimeout)
		_ = top.Close()
	}
}

// Write bounds each pause and not the whole response, so a slow download continues and a stalled one ends.
func (c *clientConn) Write(p []byte) (int, error) {
	if err := c.SetWriteDeadline(time.Now().Add(c.listener.proxy.Limits.ClientTimeout)); err != nil {
		return 0, err
	}
	return c.Conn.Write(p)
}

// CloseWrite lets the server deliver an error response before it closes a connection with unread input.
func (c *clientConn) CloseWrite() error { return closeWrite(c.Conn) }

func (c *clientConn) Close() error {
	defer c.closed.Do(func() { c.listener.forget(c) })
	return c.Conn.Close()
}

func closeWrite(c net.Conn) error {
	if tcp, ok := c.(*net.TCPConn); ok {
		return tcp.CloseWrite()
	}
	return errors.ErrUnsupported
}

// writeStatus answers on an HTTP/1 connection that has no request.
func writeStatus(w io.Writer, status int) {
	_, _ = fmt.Fprintf(w, "HTTP/1.1 %d %s\r\nConnection: close\r\nContent-Length: 0\r\n\r\n", status, http.StatusText(status))
}

// clientCount counts connections and requests against Limits.
type clientCount struct {
	requests atomic.Int64

	mu       sync.Mutex
	total    int
	byClient map[netip.Addr]int
}

func (c *clientCount) admit(client netip.Addr, limits Limits) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.total >= limits.Connections || c.byClient[client] >= limits.ConnectionsPerClient {
		return false
	}
	if c.byClient == nil {
		c.byClient = map[netip.Addr]int{}
	}
	c.total++
	c.byClient[client]++
	return true
}

func (c *clientCount) release(client netip.Addr) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.total--
	if c.byClient[client]--; c.byClient[client] == 0 {
		delete(c.byClient, client)
	}
}
