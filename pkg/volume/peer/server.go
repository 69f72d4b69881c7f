package peer

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/atollhq/atoll/internal/loop"
	"github.com/atollhq/atoll/internal/retry"
)

const (
	// maxConnections bounds the connections of a host. An owner needs one per volume.
	maxConnections = 1024
	// greetingTimeout bounds the TLS handshake and the hello.
	greetingTimeout = 10 * time.Second
	// ownerTimeout is how long an owner may take to accept a reply, or to hang up after its session has ended.
	ownerTimeout = 30 * time.Second
)

// Serve admits other nodes' owners until ctx ends, then closes the listener and all connections and returns nil.
func (h *Host) Serve(ctx context.Context, listener net.Listener) error {
	var wg sync.WaitGroup
	defer wg.Wait()
	inner, cancel := context.WithCancel(ctx)
	defer cancel()
	wg.Go(func() {
		<-inner.Done()
		_ = listener.Close() // only to end Accept
	})
	var open atomic.Int64
	for {
		conn, err := listener.Accept()
		switch {
		case err == nil && open.Load() >= maxConnections:
			hangUp(conn)
		case err == nil:
			open.Add(1)
			wg.Go(func() {
				defer open.Add(-1)
				if err := h.serve(inner, conn); err != nil && inner.Err() == nil {
					h.log.Debug("volume connection ended", "peer", conn.RemoteAddr(), "err", err)
				}
			})
		case ctx.Err() != nil:
			return nil
		case errors.Is(err, net.ErrClosed):
			return err
		default: // such as a lack of file descriptors, which must not end the sessions that work
			h.log.Warn("cannot accept a volume connection", "err", err)
			retry.Sleep(inner, time.Second)
		}
	}
}

// server is a copy's end of a connection.
type server struct {
	host *Host
	conn net.Conn
	r    *bufio.Reader
	in   framer

	sendMu sync.Mutex
	w      *bufio.Writer
	out    framer
}

func (h *Host) serve(ctx context.Context, conn net.Conn) error {
	var wg sync.WaitGroup
	defer wg.Wait()
	defer hangUp(conn)
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	context.AfterFunc(ctx, func() { hangUp(conn) })
	if h.Divert != nil && h.Divert(ctx, conn) {
		return nil
	}

	s := &server{host: h, conn: conn, r: bufio.NewReader(conn), w: bufio.NewWriter(conn)}
	greeting, err := s.readHello()
	if err != nil {
		return err
	}
	// Signs of life begin before the session does, which may have to wait for the previous owner's flush.
	interval := time.Duration(min(max(greeting.AliveMillis, 10), 10_000)) * time.Millisecond
	wg.Go(func() { s.keepAlive(ctx, interval) })
	session, err := s.admit(greeting)
	if session != nil {
		defer session.End(ErrEnded)
		wg.Go(func() { s.reportEnd(session) })
	}
	if session == nil || err != nil {
		return err
	}
	for {
		if err := s.serveOne(session); err != nil {
			return err
		}
	}
}

func (s *server) readHello() (greeting hello, err error) {
	if err := s.conn.SetDeadline(time.Now().Add(greetingTimeout)); err != nil {
		return greeting, err
	}
	version, err := readPreamble(s.r)
	if err != nil {
		return greeting, err
	}
	h, err := s.in.read(s.r)
	if err != nil {
		return greeting, err
	}
	if h.op != opHello {
		return greeting, fmt.Errorf("%w: request %d before hello", errMalformed, h.op)
	}
	text, err := readText(s.r, h)
	if err != nil {
		return greeting, err
	}
	if err := json.Unmarshal(text, &greeting); err != nil {
		return greeting, err
	}
	return greeting, errors.Join(writePreamble(s.w, min(version, Version)), s.conn.SetReadDeadline(time.Time{}))
}

// admit answers a hello. It returns no session for a probe or a refusal.
func (s *server) admit(greeting hello) (session *Session, err error) {
	var w Welcome
	switch {
	case greeting.Node != s.host.node:
		err = fmt.Errorf("node %s answers at the address of %s", s.host.node, greeting.Node)
	case greeting.Epoch == 0:
		w, err = s.host.Probe(greeting.Volume)
	default:
		session, w, err = s.host.Attach(greeting.Volume, greeting.Epoch)
	}
	var text []byte
	if err == nil {
		text, err = json.Marshal(w)
	}
	return session, s.reply(opReply, text, err)
}

// serveOne goes on reading after the session has ended, until the owner hangs up: closing a socket with unread data
// resets the connection, and the owner would not learn the reason.
func (s *server) serveOne(session *Session) error {
	h, err := s.in.read(s.r)
	if err != nil {
		return err
	}
	buf := s.host.buffers.Get().(*[MaxPayload]byte)
	defer s.host.buffers.Put(buf)
	if _, err := io.ReadFull(s.r, buf[:h.length]); err != nil {
		return err
	}
	n, err := session.do(h, buf[:h.length], buf[:])
	if h.silent {
		return nil
	}
	return s.reply(opReply, buf[:n], err)
}

func (s *server) reply(kind op, result []byte, failure error) error {
	h := header{op: kind}
	if failure != nil {
		h.a, result = encodeError(failure)
	}
	s.sendMu.Lock()
	defer s.sendMu.Unlock()
	err := s.conn.SetWriteDeadline(time.Now().Add(ownerTimeout))
	if err == nil {
		err = s.out.write(s.w, h, result)
	}
	if err == nil {
		err = s.w.Flush()
	}
	if err != nil {
		hangUp(s.conn)
	}
	return err
}

func (s *server) keepAlive(ctx context.Context, interval time.Duration) {
	for range loop.Every(ctx, interval) {
		if s.reply(opAlive, nil, nil) != nil {
			return
		}
	}
}

// reportEnd tells the owner why its session is over, also while the owner is idle.
func (s *server) reportEnd(session *Session) {
	<-session.Done()
	if s.reply(opEnd, nil, session.Err()) == nil {
		_ = s.conn.SetReadDeadline(time.Now().Add(ownerTimeout)) // fails only if the connection is closed anyway
	}
}
