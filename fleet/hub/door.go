package hub

import (
	"context"
	"errors"
	"fmt"
	"net"
	"sync"
	"time"

	"github.com/atollhq/atoll/fleet/link/channel"
	"github.com/atollhq/atoll/internal/retry"
)

// door is the listener of the API server: a private one on loopback for the hub's calls to itself, and the public port, which opens when the
// hub is ready. After a crash thousands of sites come at once; a start that had to greet them first, and to wait in line behind them for its
// own requests, would take minutes.
type door struct {
	private net.Listener
	public  net.Listener
	conns   chan net.Conn
	closed  chan struct{}
	once    sync.Once
	opening sync.Once
	wg      sync.WaitGroup
}

// acceptPerSecond bounds how many connections are greeted: each costs about a millisecond of a core.
const acceptPerSecond = 400

// newDoor takes over public, which is bound already: connections wait in the kernel until open.
func newDoor(ctx context.Context, public net.Listener) (*door, error) {
	private, err := (&net.ListenConfig{}).Listen(ctx, "tcp", "127.0.0.1:0")
	if err != nil {
		return nil, fmt.Errorf("listen for the hub's own calls: %w", err)
	}
	d := &door{private: private, public: channel.Gate(public, acceptPerSecond), conns: make(chan net.Conn), closed: make(chan struct{})}
	d.wg.Go(func() { d.accept(private) })
	return d, nil
}

// open lets the public in.
func (d *door) open() {
	d.opening.Do(func() { d.wg.Go(func() { d.accept(d.public) }) })
}

const longestPause = time.Second // after an accept that failed

func (d *door) accept(l net.Listener) {
	backoff := retry.Backoff{First: 5 * time.Millisecond, Max: longestPause}
	for {
		conn, err := l.Accept()
		if errors.Is(err, net.ErrClosed) {
			_ = d.Close()
			return
		}
		if err != nil { // such as too many open files: there is room again when somebody leaves
			select {
			case <-time.After(backoff.Next()):
				continue
			case <-d.closed:
				return
			}
		}
		backoff.Reset()
		select {
		case d.conns <- conn:
		case <-d.closed:
			_ = conn.Close()
			return
		}
	}
}

// Accept implements net.Listener.
func (d *door) Accept() (net.Conn, error) {
	select {
	case conn := <-d.conns:
		return conn, nil
	case <-d.closed:
		return nil, net.ErrClosed
	}
}

// Close implements net.Listener.
func (d *door) Close() error {
	d.once.Do(func() {
		close(d.closed)
		_ = d.private.Close()
		_ = d.public.Close()
	})
	return nil
}

// Addr implements net.Listener. It is where the hub calls itself.
func (d *door) Addr() net.Addr { return d.private.Addr() }
