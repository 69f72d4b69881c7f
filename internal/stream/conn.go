// Package stream carries a TCP-like byte stream over a WebSocket, so that it passes HTTP proxies and load balancers.
//
// A WebSocket alone has no half-close, and an end that has stopped reading never learns that its peer has gone. So each
// binary message is a frame, whose first byte is its kind, and a sender may have only a window of unread bytes
// outstanding. Both ends can then always read, and an abort takes effect even behind a stalled consumer.
package stream

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"sync"
	"time"

	"github.com/coder/websocket"
)

const (
	windowBytes = 256 << 10
	// lingerFor is how long a closed stream may take to deliver what was written: a window at 20 kbit/s.
	lingerFor = 2 * time.Minute
)

var (
	// ErrBroken means that the connection ended without the peer's closing the stream.
	ErrBroken     = errors.New("the connection was lost")
	errPeerClosed = errors.New("the peer has closed the stream")
)

// Conn is one end of a stream. It is safe for concurrent use.
type Conn struct {
	ws   *websocket.Conn
	done chan struct{}

	mu          sync.Mutex
	changed     *sync.Cond
	in, out     bytes.Buffer
	credit      int  // bytes that the peer will still take
	consumed    int  // bytes that were read and not yet credited to the peer
	peerEOF     bool // nothing follows in
	eof         bool // nothing follows out
	eofSent     bool
	pingDue     bool
	pongDue     bool
	closed      bool  // by this end
	ended       bool  // by either end, or by a failure; done is closed
	cause       error // nil after an orderly close
	heard       time.Time
	linger      *time.Timer
	read, write deadline
}

type deadline struct {
	at    time.Time
	timer *time.Timer
}

func (d *deadline) passed() bool { return !d.at.IsZero() && !time.Now().Before(d.at) }

func newConn(ws *websocket.Conn) *Conn {
	ws.SetReadLimit(maxFrameBytes)
	c := &Conn{ws: ws, done: make(chan struct{}), credit: windowBytes, heard: time.Now()}
	c.changed = sync.NewCond(&c.mu)
	go c.receive()
	go c.send()
	return c
}

// Read returns all that the peer has sent, then io.EOF, or Err if the stream was aborted or lost.
func (c *Conn) Read(p []byte) (int, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for {
		switch {
		case c.closed:
			return 0, c.closedError()
		case c.read.passed():
			return 0, os.ErrDeadlineExceeded
		case c.in.Len() > 0 || len(p) == 0:
			n := copy(p, c.in.Next(len(p)))
			if c.consumed += n; c.consumed >= creditBytes {
				c.changed.Broadcast()
			}
			return n, nil
		case c.peerEOF:
			return 0, io.EOF
		case c.ended:
			return 0, c.cause
		}
		c.changed.Wait()
	}
}

// Write queues p, and waits while the peer has a window of unread bytes.
func (c *Conn) Write(p []byte) (n int, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for {
		switch {
		case c.closed, c.eof:
			return n, c.closedError()
		case c.ended:
			return n, cmp.Or(c.cause, errPeerClosed)
		case c.write.passed():
			return n, os.ErrDeadlineExceeded
		}
		if size := min(len(p)-n, c.credit); size > 0 {
			c.out.Write(p[n : n+size])
			c.credit -= size
			n += size
			c.changed.Broadcast()
		}
		if n == len(p) {
			return n, nil
		}
		c.changed.Wait()
	}
}

func (c *Conn) closedError() error { return cmp.Or(c.cause, net.ErrClosed) }

// CloseWrite lets the peer read io.EOF. This end can still read.
func (c *Conn) CloseWrite() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.eof = true
	c.changed.Broadcast()
	return nil
}

// Close ends the stream. What was written is still delivered, in the background.
func (c *Conn) Close() error {
	c.Abort(nil)
	return nil
}

// Abort is Close with a cause. The peer gets its text and remedy in place of io.EOF.
func (c *Conn) Abort(cause error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.ended {
		c.linger = time.AfterFunc(lingerFor, c.hangUp)
	}
	c.closed, c.in = true, bytes.Buffer{}
	c.end(cause)
}

// end is called with mu held. The first cause counts.
func (c *Conn) end(cause error) {
	if !c.ended {
		c.ended, c.cause = true, cause
		close(c.done)
	}
	c.changed.Broadcast()
}

func (c *Conn) fail(cause error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.end(cause)
}

func (c *Conn) hangUp() { _ = c.ws.CloseNow() } // nothing is left to lose

// Done is closed when either end has closed the stream, or the connection is lost. Received bytes may remain to be read.
func (c *Conn) Done() <-chan struct{} { return c.done }

// Err returns why the stream was aborted or lost, or nil.
func (c *Conn) Err() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.cause
}

// KeepAlive pings the peer, so that proxies keep an idle stream open, and ends the stream when the peer has been silent
// for timeout.
func (c *Conn) KeepAlive(every, timeout time.Duration) {
	go func() {
		tick := time.NewTicker(every)
		defer tick.Stop()
		for {
			select {
			case <-c.done:
				return
			case <-tick.C:
			}
			c.mu.Lock()
			silent := time.Since(c.heard)
			c.pingDue = true
			c.changed.Broadcast()
			c.mu.Unlock()
			if silent > timeout {
				c.fail(fmt.Errorf("%w: no answer for %s", ErrBroken, timeout))
				c.hangUp()
			}
		}
	}()
}

// SetDeadline implements net.Conn.
func (c *Conn) SetDeadline(t time.Time) error {
	return errors.Join(c.SetReadDeadline(t), c.SetWriteDeadline(t))
}

// SetReadDeadline implements net.Conn.
func (c *Conn) SetReadDeadline(t time.Time) error { return c.setDeadline(&c.read, t) }

// SetWriteDeadline implements net.Conn.
func (c *Conn) SetWriteDeadline(t time.Time) error { return c.setDeadline(&c.write, t) }

func (c *Conn) setDeadline(d *deadline, at time.Time) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if d.timer != nil {
		d.timer.Stop()
	}
	if *d = (deadline{at: at}); !at.IsZero() {
		d.timer = time.AfterFunc(time.Until(at), func() {
			c.mu.Lock()
			defer c.mu.Unlock()
			c.changed.Broadcast()
		})
	}
	return nil
}

// LocalAddr implements net.Conn. A stream has no addresses.
func (c *Conn) LocalAddr() net.Addr { return addr{} }

// RemoteAddr implements net.Conn.
func (c *Conn) RemoteAddr() net.Addr { return addr{} }

type addr struct{}

func (addr) Network() string { return "stream" }
func (addr) String() string  { return "stream" }
