// Package directconn has a TCP connection whose reader waits in the kernel while the connection is busy.
//
// Go's network poller wakes two threads for each message: one that has polled and runs the reader, and one that takes
// over the polling. A commit on a replicated volume is a chain of such wake-ups, and they cost more than its data. Here
// the kernel wakes the reader's own thread and no other. A connection that goes idle is handed to the poller, so that
// it holds no thread.
package directconn

import (
	"errors"
	"io"
	"net"
	"os"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// busyFor is how long a read or write waits on its own thread. A deadline may be noticed that much late.
const busyFor = 20 * time.Millisecond

// Conn is a net.Conn.
type Conn struct {
	// file is in blocking mode, which keeps it out of the poller. Calls on it never block: they pass MSG_DONTWAIT.
	file          *os.File
	raw           syscall.RawConn
	local, remote net.Addr
	read, write   direction
	closed, more  atomic.Bool
}

// direction is the state of reads or of writes.
type direction struct {
	events int16 // of poll(2)

	turn sync.Mutex // held for a whole Read or Write
	// busy is set if the last wait was short. A connection that carries only signs of life never is, so that many such
	// connections do not occupy the runtime's processors.
	busy bool

	mu       sync.Mutex
	deadline time.Time
	idle     *os.File // in the poller, while a call waits there
}

// New takes over a connection's socket, and closes the connection also when it fails.
func New(conn net.Conn) (*Conn, error) {
	defer func() { _ = conn.Close() }() // the duplicate keeps the socket open
	tcp, ok := conn.(*net.TCPConn)
	if !ok {
		return nil, errors.New("not a TCP connection")
	}
	raw, err := tcp.SyscallConn()
	if err != nil {
		return nil, err
	}
	fd := -1
	if err := control(raw, func(own int) (err error) {
		fd, err = unix.FcntlInt(uintptr(own), unix.F_DUPFD_CLOEXEC, 0)
		return err
	}); err != nil {
		return nil, err
	}
	if err := unix.SetNonblock(fd, false); err != nil {
		return nil, errors.Join(err, unix.Close(fd))
	}
	c := &Conn{file: os.NewFile(uintptr(fd), "tcp"), local: conn.LocalAddr(), remote: conn.RemoteAddr()}
	c.read.events, c.write.events = unix.POLLIN, unix.POLLOUT
	if c.raw, err = c.file.SyscallConn(); err != nil {
		return nil, errors.Join(err, c.file.Close())
	}
	return c, nil
}

func control(raw syscall.RawConn, do func(fd int) error) (err error) {
	if closed := raw.Control(func(fd uintptr) { err = do(int(fd)) }); closed != nil {
		return net.ErrClosed
	}
	return err
}

func (c *Conn) Read(p []byte) (n int, err error) {
	if len(p) == 0 {
		return 0, nil
	}
	c.read.turn.Lock()
	defer c.read.turn.Unlock()
	err = c.retry(&c.read, func(fd int) (err error) {
		n, _, _, _, err = unix.Recvmsg(fd, p, nil, unix.MSG_DONTWAIT)
		return err
	})
	switch {
	case err != nil:
		return 0, c.failure("read", err)
	case n == 0 && c.closed.Load():
		return 0, c.failure("read", net.ErrClosed)
	case n == 0:
		return 0, io.EOF
	}
	return n, nil
}

func (c *Conn) Write(p []byte) (done int, err error) {
	c.write.turn.Lock()
	defer c.write.turn.Unlock()
	flags := unix.MSG_DONTWAIT | unix.MSG_NOSIGNAL
	if c.more.Load() {
		flags |= unix.MSG_MORE
	}
	for done < len(p) {
		if err := c.retry(&c.write, func(fd int) error {
			n, err := unix.SendmsgN(fd, p[done:], nil, nil, flags)
			done += max(n, 0)
			return err
		}); err != nil {
			return done, c.failure("write", err)
		}
	}
	return done, nil
}

// SetMore says whether another write follows each one at once, so that the kernel may send them together.
func (c *Conn) SetMore(more bool) { c.more.Store(more) }

func (c *Conn) failure(operation string, err error) error {
	return &net.OpError{Op: operation, Net: "tcp", Source: c.local, Addr: c.remote, Err: err}
}

// retry repeats a call until the socket is ready for it.
func (c *Conn) retry(d *direction, call func(fd int) error) error {
	return control(c.raw, func(fd int) error {
		for {
			if c.closed.Load() {
				return net.ErrClosed
			}
			if d.expired() {
				return os.ErrDeadlineExceeded
			}
			if err := call(fd); !errors.Is(err, unix.EAGAIN) && !errors.Is(err, unix.EINTR) {
				return err
			}
			if err := d.await(fd); err != nil {
				return err
			}
		}
	})
}

func (d *direction) expired() bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return !d.deadline.IsZero() && time.Until(d.deadline) <= 0
}

func (d *direction) await(fd int) error {
	began := time.Now()
	if d.busy && d.ready(fd, busyFor) {
		return nil
	}
	err := d.awaitInPoller(fd)
	d.busy = time.Since(began) < busyFor
	return err
}

// ready is also true after a signal or an error, which make the caller try again.
func (d *direction) ready(fd int, within time.Duration) bool {
	n, err := unix.Poll([]unix.PollFd{{Fd: int32(fd), Events: d.events}}, int(within.Milliseconds()))
	return n > 0 || err != nil
}

// awaitInPoller gives Go's poller an epoll instance that watches the socket. The socket itself would stay in the poller
// until it is closed.
func (d *direction) awaitInPoller(fd int) error {
	watch, err := unix.EpollCreate1(unix.EPOLL_CLOEXEC)
	if err != nil {
		d.ready(fd, busyFor) // a lack of descriptors must not end the connections that work
		return nil
	}
	err = errors.Join(unix.SetNonblock(watch, true),
		unix.EpollCtl(watch, unix.EPOLL_CTL_ADD, fd, &unix.EpollEvent{Events: uint32(d.events)}))
	idle := os.NewFile(uintptr(watch), "epoll")
	defer func() {
		_ = d.update(func() { d.idle = nil }) // has no file to fail on
		_ = idle.Close()
	}()
	raw, rawErr := idle.SyscallConn()
	if err := errors.Join(err, rawErr, d.update(func() { d.idle = idle })); err != nil {
		return err
	}
	return raw.Read(func(uintptr) bool { return d.ready(fd, 0) })
}

func (d *direction) update(change func()) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	if change(); d.idle == nil {
		return nil
	}
	return d.idle.SetReadDeadline(d.deadline)
}

// Close ends waiting calls. The last of them to return releases the descriptor.
func (c *Conn) Close() error {
	c.closed.Store(true)
	// This fails if the peer has reset the connection, which has woken the waiting calls too.
	_ = control(c.raw, func(fd int) error { return unix.Shutdown(fd, unix.SHUT_RDWR) })
	return c.file.Close()
}

func (c *Conn) LocalAddr() net.Addr  { return c.local }
func (c *Conn) RemoteAddr() net.Addr { return c.remote }

func (c *Conn) SetDeadline(t time.Time) error {
	return errors.Join(c.SetReadDeadline(t), c.SetWriteDeadline(t))
}

func (c *Conn) SetReadDeadline(t time.Time) error {
	return c.read.update(func() { c.read.deadline = t })
}

func (c *Conn) SetWriteDeadline(t time.Time) error {
	return c.write.update(func() { c.write.deadline = t })
}
