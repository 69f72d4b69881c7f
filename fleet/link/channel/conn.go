package channel

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"io"
	"log/slog"
	"net"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/coder/websocket"
	"github.com/hashicorp/yamux"
)

// wsConn is a WebSocket as yamux uses it. It counts, remembers when something was heard, and keeps why reading ended.
type wsConn struct {
	ws      *websocket.Conn
	server  *Server
	peer    *peer
	calls   *calls // nil if the other side does not know them
	in, out atomic.Int64
	heard   atomic.Int64 // UnixNano
	failed  atomic.Pointer[error]
	message io.Reader // that is being read; nil between two
	order   order
	budgets *budgets    // nil on the hub
	credit  *creditConn // likewise

	upgraded atomic.Int32 // streams, opened by either side

	corked atomic.Int32 // streams that are writing what another frame follows at once

	mu      sync.Mutex
	held    *bytes.Buffer // what goes out with a later write; nil when there is nothing
	hasData bool          // held has the body of a frame
	inBody  bool          // the next write is the body of a frame
	due     time.Time     // of timer
	timer   *time.Timer   // sends held if no later write does; nil when it is not running
}

// newConn returns a connection whose requests for host go to handler, at most limit at once.
func (s *Server) newConn(ws *websocket.Conn, host string, handler http.Handler, limit int) *wsConn {
	c := &wsConn{ws: ws, server: s}
	c.peer = newPeer(c, handler, limit)
	if ws.Subprotocol() == callsProtocol {
		c.calls = &calls{conn: c, peer: c.peer, host: host}
	}
	ws.SetReadLimit(-1) // messages are streamed, and yamux bounds what it holds
	c.heard.Store(time.Now().UnixNano())
	return c
}

// Read does not use websocket.NetConn, whose contexts and timers take over a kilobyte for each connection.
func (c *wsConn) Read(p []byte) (n int, err error) {
	for n == 0 && err == nil && len(p) > 0 {
		n, err = c.readOnce(p)
	}
	return n, err
}

// readOnce reads from one message. It returns no bytes for the end of a message and for calls, which it dispatches.
func (c *wsConn) readOnce(p []byte) (int, error) {
	n, err := c.readMessage(p)
	if n > 0 {
		c.received(n)
	}
	if err != nil && c.failed.Load() == nil {
		c.failed.Store(new(err))
		if c.calls != nil {
			c.calls.end()
		}
	}
	return n, err
}

func (c *wsConn) readMessage(p []byte) (n int, err error) {
	if c.message == nil {
		kind, message, err := c.ws.Reader(context.Background())
		if err != nil {
			return 0, err
		}
		if kind != websocket.MessageBinary {
			return 0, c.readText(message)
		}
		c.message = message
	}
	if n, err = c.message.Read(p); err == io.EOF {
		c.message, err = nil, nil
	}
	return n, err
}

func (c *wsConn) readText(from io.Reader) error {
	if c.calls == nil {
		return errors.New("the peer has sent a text message")
	}
	message, err := io.ReadAll(io.LimitReader(from, maxMessageBytes+1))
	if err != nil {
		return err
	}
	if len(message) > maxMessageBytes {
		return errBadCall
	}
	c.received(len(message))
	return c.calls.receive(message)
}

func (c *wsConn) received(n int) {
	c.in.Add(int64(n))
	c.heard.Store(time.Now().UnixNano())
}

// writeText sends calls, ahead of the frames of blobs.
func (c *wsConn) writeText(message []byte) error {
	c.order.waiting.Add(1)
	defer c.order.waiting.Add(-1)
	return c.writeMessage(websocket.MessageText, message)
}

func (c *wsConn) writeMessage(kind websocket.MessageType, message []byte) error {
	timeout := time.AfterFunc(writeTimeout, func() { _ = c.Close() })
	defer timeout.Stop()
	c.out.Add(int64(len(message)))
	return c.ws.Write(context.Background(), kind, message)
}

// How long a frame is held back to share a packet with the next.
const (
	holdBriefly = 25 * time.Millisecond  // the peer may be waiting for it
	holdLong    = 500 * time.Millisecond // nobody waits for it
)

// Write makes one message of what belongs together, because a packet costs more than the request in it. yamux writes
// each of these separately:
//
//   - The header of a frame and its body.
//   - The pieces of a stream's write. A whole piece is always followed by another, unless the stream's window is full; what is held back is far less than
//     the half of it that a reader takes before it makes room.
//   - The opening of a stream and the request, and the acknowledgement, the answer and the close.
func (c *wsConn) Write(p []byte) (int, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.held == nil {
		c.held = c.server.buffers.Get().(*bytes.Buffer)
	}
	c.held.Write(p)
	var hold time.Duration
	if header := frameHeader(p); c.inBody || len(p) != frameHeaderBytes {
		c.inBody, c.hasData = false, true
		if len(p) == pieceBytes && c.held.Len() < frameBytes {
			return len(p), nil
		}
		if c.corked.Load() > 0 {
			hold = holdBriefly
		}
	} else {
		if c.inBody = header.bodyBytes() > 0; c.inBody {
			return len(p), nil
		}
		switch closes := header.is(typeWindowUpdate, flagFIN) && !c.hasData; {
		case header.is(typeWindowUpdate, flagSYN|flagACK) && !header.is(typeWindowUpdate, flagFIN), closes && c.corked.Load() > 0:
			hold = holdLong
		case closes:
			hold = holdBriefly
		}
	}
	if hold > 0 && c.held.Len() < frameBytes {
		c.flushWithin(hold)
		return len(p), nil
	}
	if err := c.flush(); err != nil {
		return 0, err
	}
	return len(p), nil
}

func (c *wsConn) flushWithin(hold time.Duration) {
	switch due := time.Now().Add(hold); {
	case c.timer == nil:
		c.due, c.timer = due, time.AfterFunc(hold, c.flushLate)
	case due.Before(c.due):
		c.due = due
		c.timer.Reset(hold)
	}
}

func (c *wsConn) flushLate() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.held != nil && c.flush() != nil {
		_ = c.Close() // the reader reports it
	}
}

// flush is called with mu held.
func (c *wsConn) flush() error {
	if c.timer != nil {
		c.timer.Stop()
	}
	err := c.writeMessage(websocket.MessageBinary, c.held.Bytes())
	c.held.Reset()
	c.server.buffers.Put(c.held)
	c.held, c.hasData, c.timer = nil, false, nil
	return err
}

// Close ends the connection at once; whoever wants to say why has done so through ws.
func (c *wsConn) Close() error {
	if c.calls != nil {
		c.calls.end()
	}
	return c.ws.CloseNow()
}

func (c *wsConn) cause() error {
	if err := c.failed.Load(); err != nil {
		return *err
	}
	return nil
}

func (c *wsConn) lastHeard() time.Time { return time.Unix(0, c.heard.Load()) }

// muxConfig are the settings of yamux. It has no keepalive of its own: the site's is learned.
func muxConfig(log *slog.Logger) *yamux.Config {
	cfg := yamux.DefaultConfig()
	cfg.AcceptBacklog = backlog
	cfg.EnableKeepAlive = false
	cfg.ConnectionWriteTimeout = writeTimeout
	cfg.StreamOpenTimeout = openTimeout
	cfg.StreamCloseTimeout = time.Minute
	cfg.MaxStreamWindowSize = windowBytes
	cfg.LogOutput = nil
	cfg.Logger = muxLog{log}
	return cfg
}

// muxLog takes what yamux says about single streams, which is of no use to anybody who does not debug it.
type muxLog struct{ log *slog.Logger }

func (l muxLog) Print(v ...any)                 { l.log.Debug("mux", "args", v) }
func (l muxLog) Println(v ...any)               { l.log.Debug("mux", "args", v) }
func (l muxLog) Printf(format string, v ...any) { l.log.Debug("mux", "format", format, "args", v) }

// order lets what somebody waits for go before blobs: while such a frame is on its way out, no frame of a blob is put behind it.
type order struct{ waiting atomic.Int32 }

const (
	yieldFor   = 2 * time.Millisecond
	yieldTimes = 50 // then a frame goes all the same: people who copy files must not keep a site from its release
)

// yield waits, for a while, until nothing else is to be sent.
func (o *order) yield() {
	for range yieldTimes {
		if o.waiting.Load() == 0 {
			return
		}
		time.Sleep(yieldFor)
	}
}

// stream is one stream; it writes short frames, so that other streams get their turn.
type stream struct {
	*yamux.Stream
	conn   *wsConn
	window *window     // nil on the hub
	last   atomic.Bool // Close follows the next writes at once
	bulk   atomic.Bool // a blob goes out
	closed func()      // once
	done   atomic.Bool

	upgrade atomic.Pointer[upgrade] // nil for an ordinary request
}

// send writes one frame in its turn.
func (s *stream) send(p []byte) (int, error) {
	if s.bulk.Load() {
		s.conn.order.yield()
		if len(p) > pieceBytes {
			// Pieces would add over 1 % to an image. The hub's yamux session, with the longer buffer, ends soon after
			// a blob, and a site has only one.
			return s.Stream.Write(p)
		}
		return s.inPieces(p)
	}
	s.conn.order.waiting.Add(1)
	defer s.conn.order.waiting.Add(-1)
	if s.last.Load() {
		s.conn.corked.Add(1)
		defer s.conn.corked.Add(-1)
	}
	return s.inPieces(p)
}

// inPieces writes whole pieces and then a shorter one, by which wsConn knows that no more follow.
func (s *stream) inPieces(p []byte) (n int, err error) {
	for n < len(p) && err == nil {
		size := min(len(p)-n, pieceBytes)
		if len(p)-n == pieceBytes {
			size--
		}
		size, err = s.Stream.Write(p[n : n+size])
		n += size
	}
	return n, err
}

func (s *stream) Write(p []byte) (n int, err error) {
	for len(p) > 0 {
		chunk := p[:min(len(p), frameBytes)]
		m, err := s.sendPaced(chunk)
		n += m
		if err != nil {
			return n, err
		}
		p = p[len(chunk):]
	}
	return n, nil
}

// ReadFrom keeps io.Copy at short frames.
func (s *stream) ReadFrom(r io.Reader) (int64, error) {
	return io.CopyBuffer(struct{ io.Writer }{s}, struct{ io.Reader }{r}, make([]byte, frameBytes))
}

func (s *stream) Close() error {
	if u := s.upgrade.Load(); u != nil {
		s.endUpgrade(u)
	}
	if s.closed != nil && s.done.CompareAndSwap(false, true) {
		s.closed()
	}
	return s.Stream.Close()
}

// smallHijack gives the WebSocket small buffers: most connections are idle, and there are thousands.
type smallHijack struct {
	http.ResponseWriter
	conn net.Conn // set by Hijack
}

const idleBufferBytes = 256

func (w *smallHijack) Hijack() (net.Conn, *bufio.ReadWriter, error) {
	conn, rw, err := http.NewResponseController(w.ResponseWriter).Hijack()
	if err != nil {
		return nil, nil, err
	}
	w.conn = conn
	early, _ := rw.Reader.Peek(rw.Reader.Buffered())
	from := io.Reader(conn)
	if len(early) > 0 {
		from = io.MultiReader(strings.NewReader(string(early)), conn)
	}
	reader := bufio.NewReaderSize(from, idleBufferBytes)
	if len(early) > 0 { // whoever takes over looks at what is buffered
		_, _ = reader.Peek(min(len(early), idleBufferBytes))
	}
	return hijacked{conn, from}, bufio.NewReadWriter(reader, bufio.NewWriterSize(conn, idleBufferBytes)), nil
}

// hijacked reads on where the small reader has stopped.
type hijacked struct {
	net.Conn
	from io.Reader
}

func (h hijacked) Read(p []byte) (int, error) { return h.from.Read(p) }
