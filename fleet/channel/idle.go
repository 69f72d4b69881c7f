package channel

import (
	"bufio"
	"crypto/tls"
	"errors"
	"net"
	"os"
	"sync"
	"syscall"
	"time"
)

// idleWaiter waits for a site's next bytes on the socket itself, so that no goroutine has to wait inside the WebSocket
// and TLS readers.
type idleWaiter struct {
	poller *poller
	id     uint64
	socket syscall.RawConn
	conn   net.Conn
	reader *bufio.Reader // the WebSocket's

	mu      sync.Mutex
	stopped bool
}

// newIdleWaiter returns nil without a poller, and for a connection without a socket.
func newIdleWaiter(p *poller, conn net.Conn, reader *bufio.Reader) *idleWaiter {
	inner := conn
	if t, ok := conn.(*tls.Conn); ok {
		inner = t.NetConn()
	}
	tcp, ok := inner.(*net.TCPConn) // a wrapper might buffer
	if !ok || p == nil {
		return nil
	}
	socket, err := tcp.SyscallConn()
	if err != nil {
		return nil
	}
	return &idleWaiter{poller: p, id: p.newID(), socket: socket, conn: conn, reader: reader}
}

// drained reports whether the readers above the socket hold nothing that could be read now, and if so frees their
// buffers. It does not block.
func (w *idleWaiter) drained() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.stopped || w.reader.Buffered() > 0 {
		return false
	}
	// Only a read shows whether TLS has buffered a record. With a past deadline the read does not reach the socket, and
	// TLS survives the timeout; net/http interrupts its own reads in the same way.
	if w.conn.SetReadDeadline(time.Unix(1, 0)) != nil {
		return false
	}
	_, err := w.reader.Peek(1)
	if w.conn.SetReadDeadline(time.Time{}) != nil || !errors.Is(err, os.ErrDeadlineExceeded) {
		return false
	}
	if t, ok := w.conn.(*tls.Conn); ok {
		trimTLS(t)
	}
	return true
}

// await calls resume in a new goroutine when the socket is readable or closed, or earlier.
func (w *idleWaiter) await(resume func()) { w.poller.await(w.id, w.socket, resume) }

// closed must be called after the connection is closed.
func (w *idleWaiter) closed() { w.poller.wake(w.id) }

// stop keeps drained away from the reader, which the WebSocket's closing handshake uses from another goroutine.
func (w *idleWaiter) stop() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.stopped = true
}
