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

	"golang.org/x/sys/unix"
)

// idleWaiter waits for a site's next bytes on the socket itself. A goroutine that waits inside the WebSocket and TLS
// readers has twenty frames on a stack of twice the size, and every garbage collection walks the stacks of all sites.
type idleWaiter struct {
	socket syscall.RawConn
	conn   net.Conn
	reader *bufio.Reader // the WebSocket's

	mu      sync.Mutex
	stopped bool
}

// newIdleWaiter returns nil for a connection without a socket.
func newIdleWaiter(conn net.Conn, reader *bufio.Reader) *idleWaiter {
	inner := conn
	if t, ok := conn.(*tls.Conn); ok {
		inner = t.NetConn()
	}
	tcp, ok := inner.(*net.TCPConn) // a wrapper might buffer
	if !ok {
		return nil
	}
	socket, err := tcp.SyscallConn()
	if err != nil {
		return nil
	}
	return &idleWaiter{socket: socket, conn: conn, reader: reader}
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

// wait returns when the socket is readable or closed. It may return early.
func (w *idleWaiter) wait() {
	waited := false
	_ = w.socket.Read(func(fd uintptr) bool { // the next read reports the error
		if waited {
			return true
		}
		waited = true
		// The poller only reports what arrives from now on.
		ready, err := unix.Poll([]unix.PollFd{{Fd: int32(fd), Events: unix.POLLIN}}, 0)
		return err != nil || ready > 0
	})
}

// stop keeps drained away from the reader, which the WebSocket's closing handshake uses from another goroutine.
func (w *idleWaiter) stop() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.stopped = true
}
