package peer

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"github.com/atollhq/atoll/internal/loop"
)

const (
	// sendBuffer holds the writes of a typical commit, so that they leave together with its flush.
	sendBuffer = 64 << 10
	// patience is how many timeouts a node that sends signs of life may take over one request. After that its disk
	// has failed, or the network drops large packets only.
	patience = 8
	// signsPerTimeout is how many signs of life a node is asked to send within one timeout.
	signsPerTimeout = 4
)

// ErrSlow means that a node answers, but takes too long over requests.
var ErrSlow = errors.New("the copy is too slow")

// hello is the first request on a connection.
type hello struct {
	Volume string `json:"volume"`
	// Node is the node that the owner means to reach. Nodes can swap addresses, and one copy must not count twice.
	Node string `json:"node"`
	// Epoch is 0 for a probe.
	Epoch uint64 `json:"epoch"`
	// AliveMillis is how often the owner wants a sign of life.
	AliveMillis int64 `json:"aliveMillis"`
}

// Remote is the copy of a volume on another node.
type Remote struct {
	Volume, Node string
	Dial         func(ctx context.Context, node string) (net.Conn, error)
	// Timeout is how long the node may be silent. A node that is only slow gets eight times as long.
	Timeout time.Duration
}

// Probe is Host.Probe on the other node.
func (r Remote) Probe(ctx context.Context) (Welcome, error) {
	c, w, err := r.greet(ctx, 0)
	if err == nil {
		hangUp(c.conn)
	}
	return w, err
}

// Attach is Host.Attach on the other node. ctx bounds only the call; the caller must End the session.
func (r Remote) Attach(ctx context.Context, epoch uint64) (*Session, Welcome, error) {
	c, w, err := r.greet(ctx, epoch)
	if err != nil {
		return nil, Welcome{}, err
	}
	c.session = &Session{client: c, done: make(chan struct{})}
	c.w = bufio.NewWriterSize(c.conn, sendBuffer)
	c.calls.New = func() any { return &call{done: make(chan struct{}, 1)} }
	go c.receive() // until the session ends, which closes the connection
	return c.session, w, nil
}

func (r Remote) greet(ctx context.Context, epoch uint64) (*client, Welcome, error) {
	dialCtx, cancel := context.WithTimeout(ctx, r.Timeout)
	defer cancel()
	conn, err := r.Dial(dialCtx, r.Node)
	if err != nil {
		return nil, Welcome{}, err
	}
	c := &client{conn: conn, r: bufio.NewReader(conn), timeout: r.Timeout, sent: make(chan struct{}, 1), began: time.Now()}
	stop := context.AfterFunc(ctx, func() { hangUp(conn) })
	w, err := c.greet(hello{Volume: r.Volume, Node: r.Node, Epoch: epoch, AliveMillis: r.Timeout.Milliseconds() / signsPerTimeout})
	if !stop() {
		err = ctx.Err()
	}
	if err != nil {
		hangUp(conn)
		return nil, Welcome{}, err
	}
	return c, w, nil
}

// client is the owner's end of a connection.
type client struct {
	conn    net.Conn
	session *Session
	timeout time.Duration
	calls   sync.Pool // of *call

	r  *bufio.Reader
	in framer

	// sendMu makes the order of the pending calls that of their frames. When the node is slow the socket's buffer
	// fills and senders wait, which bounds the memory in flight.
	sendMu sync.Mutex
	w      *bufio.Writer
	out    framer

	// These are for WatchSilence.
	sent    chan struct{} // woken when bytes go to the socket
	sending atomic.Bool   // a sender may be waiting for the socket
	began   time.Time
	heard   atomic.Int64 // when the last frame came, as a time.Duration since began

	mu          sync.Mutex
	first, last *call // waiting for replies, which come in order
	closed      bool
}

type call struct {
	out  []byte
	n    int
	err  error
	next *call
	done chan struct{}
}

func (c *client) greet(h hello) (w Welcome, err error) {
	text, err := json.Marshal(h)
	if err != nil {
		return w, err
	}
	out := bufio.NewWriter(c.conn)
	if err := errors.Join(
		c.conn.SetDeadline(time.Now().Add(c.timeout)),
		writePreamble(out, Version), c.out.write(out, header{op: opHello}, text),
	); err != nil {
		return w, err
	}
	if err := out.Flush(); err != nil {
		return w, err
	}
	if version, err := readPreamble(c.r); err != nil {
		return w, err
	} else if version != Version {
		return w, fmt.Errorf("the node answers in version %d of the volume protocol instead of %d", version, Version)
	}
	reply, err := c.nextReply()
	if err != nil {
		return w, err
	}
	if text, err = readText(c.r, reply); err != nil {
		return w, err
	}
	if reply.a != 0 {
		return w, decodeError(reply.a, text)
	}
	err = json.Unmarshal(text, &w)
	return w, err
}

// send queues a request and returns the call to wait for, which is nil for a silent one.
func (c *client) send(h header, payload, out []byte) *call {
	var pending *call
	c.sendMu.Lock()
	defer c.sendMu.Unlock()
	if !h.silent {
		pending = c.calls.Get().(*call)
		pending.out = out
		c.enqueue(pending)
	}
	// A discard leaves at once, because no flush may follow that would make the other nodes free their space.
	now := !h.silent || h.op == opDiscard
	var err error
	if now || headerSize+len(payload) > c.w.Available() {
		c.sending.Store(true)
		defer c.sending.Store(false)
		loop.Wake(c.sent)
		err = c.conn.SetWriteDeadline(time.Now().Add(patience * c.timeout))
	}
	if err == nil {
		err = c.out.write(c.w, h, payload)
	}
	if err == nil && now {
		err = c.w.Flush()
	}
	if err != nil {
		c.session.End(err)
	}
	return pending
}

func (c *client) wait(pending *call) (int, error) {
	if pending == nil {
		return 0, c.session.Err()
	}
	<-pending.done
	n, err := pending.n, pending.err
	*pending = call{done: pending.done}
	c.calls.Put(pending)
	return n, err
}

func (c *client) enqueue(pending *call) {
	c.mu.Lock()
	defer c.mu.Unlock()
	switch {
	case c.closed:
		pending.err = c.session.Err()
		pending.done <- struct{}{}
	case c.first == nil:
		c.first, c.last = pending, pending
	default:
		c.last.next, c.last = pending, pending
	}
}

func (c *client) dequeue() *call {
	c.mu.Lock()
	defer c.mu.Unlock()
	pending := c.first
	if pending != nil {
		c.first = pending.next
	}
	return pending
}

// receive alone completes queued calls, so a caller's buffer is never written to after the call has returned.
func (c *client) receive() {
	for c.session.Err() == nil {
		if err := c.receiveOne(); err != nil {
			c.session.End(err)
		}
	}
	c.mu.Lock()
	c.closed = true
	c.mu.Unlock()
	for pending := c.dequeue(); pending != nil; pending = c.dequeue() {
		pending.err = c.session.Err()
		pending.done <- struct{}{}
	}
}

func (c *client) receiveOne() error {
	h, err := c.nextReply()
	if err != nil {
		return err
	}
	var refusal error
	if h.a != 0 || h.op == opEnd {
		text, err := readText(c.r, h)
		if err != nil {
			return err
		}
		if refusal = decodeError(h.a, text); h.op == opEnd {
			return refusal
		}
	}
	pending := c.dequeue()
	switch {
	case pending == nil:
		return fmt.Errorf("%w: a reply without a request", errMalformed)
	case refusal != nil:
		pending.err = refusal
	case int(h.length) > len(pending.out):
		err = fmt.Errorf("%w: a reply of %d bytes", errMalformed, h.length)
		pending.err = err
	default:
		pending.n, err = io.ReadFull(c.r, pending.out[:h.length])
		pending.err = err
	}
	pending.done <- struct{}{}
	return err
}

// nextReply returns the next header that is not a sign of life.
func (c *client) nextReply() (header, error) {
	for idleAt := time.Now(); ; {
		now := time.Now()
		if !c.expectsReply() {
			idleAt = now
		} else if now.Sub(idleAt) > patience*c.timeout {
			return header{}, fmt.Errorf("%w: a request has taken more than %v", ErrSlow, patience*c.timeout)
		}
		h, err := c.nextHeader()
		switch {
		case errors.Is(err, os.ErrDeadlineExceeded):
			return h, fmt.Errorf("no answer for %v", c.timeout)
		case errors.Is(err, io.EOF):
			return h, errors.New("the node closed the connection")
		case err != nil, h.op == opReply, h.op == opEnd:
			return h, err
		case h.op != opAlive || h.length != 0:
			return h, fmt.Errorf("%w: reply %d", errMalformed, h.op)
		}
	}
}

// nextHeader waits in two parts. If this process did not run for a while, the first deadline has passed although the
// node's frames are in the socket.
func (c *client) nextHeader() (h header, err error) {
	for _, part := range [...]time.Duration{c.timeout - c.timeout/8, c.timeout / 8} {
		if err = c.conn.SetReadDeadline(time.Now().Add(part)); err == nil {
			_, err = c.r.Peek(1)
		}
		if !errors.Is(err, os.ErrDeadlineExceeded) {
			break
		}
	}
	if err == nil {
		err = c.conn.SetReadDeadline(time.Now().Add(c.timeout))
	}
	if err != nil {
		return h, err
	}
	c.heard.Store(int64(time.Since(c.began)))
	return c.in.read(c.r)
}

func (c *client) expectsReply() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.first != nil || c.session == nil // the hello precedes the session
}

// hangUp closes a connection at once. Closing a TLS connection would first try to write to a peer that may be dead.
func hangUp(conn net.Conn) {
	if wrapper, ok := conn.(interface{ NetConn() net.Conn }); ok {
		conn = wrapper.NetConn()
	}
	_ = conn.Close() // nothing more is expected of the connection
}
