package peer

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"sync"
	"time"
)

// maxConns bounds connections at the same time. A group has nine members at most, five of them voters; each needs three.
const maxConns = 256

// accept serves connections until the listener is closed.
func (t *Transport) accept(ctx context.Context) error {
	slots := make(chan struct{}, maxConns)
	for {
		conn, err := t.cfg.Listener.Accept()
		if ctx.Err() != nil {
			if err == nil {
				conn.Close()
			}
			return nil
		}
		if err != nil {
			var passing net.Error
			if errors.As(err, &passing) && passing.Timeout() || !errors.Is(err, net.ErrClosed) {
				// Out of file descriptors, for one: it passes.
				t.log.Warn("accept a datastore peer", "err", err)
				select {
				case <-time.After(100 * time.Millisecond):
				case <-ctx.Done():
				}
				continue
			}
			return fmt.Errorf("accept datastore peers: %w", err)
		}
		select {
		case slots <- struct{}{}:
		default:
			conn.Close()
			continue
		}
		t.wg.Go(func() {
			defer func() { <-slots }()
			t.serve(ctx, conn)
		})
	}
}

// serve answers one connection, of whatever kind.
func (t *Transport) serve(ctx context.Context, conn net.Conn) {
	stop := context.AfterFunc(ctx, func() { conn.Close() })
	defer stop()
	_ = conn.SetDeadline(time.Now().Add(greetWithin))
	r := bufio.NewReaderSize(conn, 64<<10)
	first, err := r.Peek(len(magic{}))
	if err != nil {
		conn.Close()
		return
	}
	if magic(first) == magicHTTP2 && t.cfg.Services != nil {
		_ = conn.SetDeadline(time.Time{})
		served := &handedConn{Conn: conn, r: r, closed: make(chan struct{})}
		if t.accepted.give(ctx, served) {
			select { // the slot is taken as long as the connection lives
			case <-served.closed:
			case <-ctx.Done():
			}
		}
		conn.Close()
		return
	}
	defer conn.Close()
	g, reason, err := t.welcome(conn, r)
	if err != nil {
		t.log.Warn("datastore peer refused", "from", conn.RemoteAddr().String(), "err", err)
	}
	if reason != Accepted || err != nil {
		_, _ = conn.Write([]byte{byte(reason)})
		return
	}
	if _, err := conn.Write([]byte{byte(Accepted)}); err != nil {
		return
	}
	_ = conn.SetDeadline(time.Time{})
	if g.kind == magicSnapshot {
		t.receiveSnapshot(ctx, conn, r, g)
		return
	}
	if err := t.receive(ctx, r, g); ctx.Err() == nil {
		t.log.Debug("datastore peer ended", "peer", formatID(g.from), "err", err)
	}
}

// welcome reads a greeting and decides on it.
func (t *Transport) welcome(conn net.Conn, r io.Reader) (greeting, Refusal, error) {
	head := make([]byte, greetingSize)
	if _, err := io.ReadFull(r, head); err != nil {
		return greeting{}, Failed, fmt.Errorf("read greeting: %w", err)
	}
	g, err := parseGreeting(head)
	if err != nil {
		return g, Failed, err
	}
	cluster, self := t.handler.Identity()
	switch {
	case g.cluster != cluster:
		return g, WrongCluster, fmt.Errorf("member %s belongs to group %s, this one to %s", formatID(g.from), formatID(g.cluster), formatID(cluster))
	case t.handler.Removed(g.from):
		return g, Gone, nil // it asks again and again; not worth a line each time
	case g.to != self || g.from == self:
		return g, WrongMember, fmt.Errorf("member %s looks for %s at this address, which is %s's", formatID(g.from), formatID(g.to), formatID(self))
	}
	if t.cfg.Verify != nil {
		if err := t.cfg.Verify(conn, g.from); err != nil {
			return g, NotCertified, fmt.Errorf("member %s: %w", formatID(g.from), err)
		}
	}
	return g, Accepted, nil
}

// receive hands messages to the group until the connection ends, and returns why it did.
func (t *Transport) receive(ctx context.Context, r io.Reader, g greeting) error {
	var buf []byte
	for {
		m, next, err := readMessage(r, buf)
		if err != nil {
			return err
		}
		if buf = next; cap(buf) > maxChunk {
			buf = nil
		}
		if m.GetFrom() != g.from {
			return fmt.Errorf("message of member %s over the connection of %s", formatID(m.GetFrom()), formatID(g.from))
		}
		if t.handler.Removed(g.from) {
			return refusedError{Gone}
		}
		if err := t.handler.Process(ctx, m); err != nil {
			return err
		}
	}
}

func formatID(id uint64) string { return fmt.Sprintf("%x", id) }

// handOver is a listener whose connections are given to it.
type handOver struct {
	addr  net.Addr
	conns chan net.Conn
	once  sync.Once
	done  chan struct{}
}

func newHandOver(addr net.Addr) *handOver {
	return &handOver{addr: addr, conns: make(chan net.Conn), done: make(chan struct{})}
}

func (h *handOver) give(ctx context.Context, conn net.Conn) bool {
	select {
	case h.conns <- conn:
		return true
	case <-h.done:
	case <-ctx.Done():
	}
	return false
}

func (h *handOver) Accept() (net.Conn, error) {
	select {
	case conn := <-h.conns:
		return conn, nil
	case <-h.done:
		return nil, net.ErrClosed
	}
}

func (h *handOver) Close() error {
	h.once.Do(func() { close(h.done) })
	return nil
}

func (h *handOver) Addr() net.Addr { return h.addr }

// handedConn is a connection of which some bytes were read ahead.
type handedConn struct {
	net.Conn
	r      *bufio.Reader
	once   sync.Once
	closed chan struct{}
}

func (c *handedConn) Read(b []byte) (int, error) { return c.r.Read(b) }

func (c *handedConn) Close() error {
	c.once.Do(func() { close(c.closed) })
	return c.Conn.Close()
}
