package channel

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strconv"
	"sync"
	"time"
	"unicode/utf8"

	"github.com/atollhq/atoll/fleet/api/wire"
)

// A release costs every site three small exchanges: poke, hello and report. On a stream, each needs a yamux session, an
// HTTP server connection and their goroutines, which cost more than the hub's work for the site. Peers that agree on
// callsProtocol send these exchanges as calls: lines in WebSocket text messages, beside yamux's binary messages.
//
//	7 /v1/hello {"site":"store-1",...}
//	7 200 {"generation":12,...}
//
// Each side numbers its own calls. Callers and handlers see an HTTP POST either way.
const (
	callsProtocol = "atoll.calls.1" // a WebSocket subprotocol

	maxCallBytes    = 1 << 10       // of a request's body; a longer one takes a stream, which compresses it
	maxReplyBytes   = wire.MaxHello // of a reply's body
	maxMessageBytes = frameBytes
)

// line is a request or a reply.
type line struct {
	id     uint32
	path   string // of a request
	status int    // of a reply
	body   []byte
}

func (l line) appendTo(out []byte) []byte {
	out = append(strconv.AppendUint(out, uint64(l.id), 10), ' ')
	if out = append(out, l.path...); l.path == "" {
		out = strconv.AppendInt(out, int64(l.status), 10)
	}
	return append(append(append(out, ' '), l.body...), '\n')
}

var errBadCall = errors.New("the peer has sent a malformed call")

// parseLine splits the first line off a message.
func parseLine(message []byte) (l line, rest []byte, err error) {
	text, rest, ended := bytes.Cut(message, []byte{'\n'})
	id, text, _ := bytes.Cut(text, []byte{' '})
	what, body, complete := bytes.Cut(text, []byte{' '})
	number, err := strconv.ParseUint(string(id), 10, 32)
	if err != nil || !ended || !complete {
		return line{}, nil, errBadCall
	}
	l = line{id: uint32(number), body: body}
	if bytes.HasPrefix(what, []byte{'/'}) {
		l.path = string(what)
	} else if l.status, err = strconv.Atoi(string(what)); err != nil || l.status < 200 || l.status > 599 {
		return line{}, nil, errBadCall
	}
	return l, rest, nil
}

// calls are the calls of one connection, in both directions. An idle connection holds none of the slices and contexts.
type calls struct {
	conn *wsConn
	peer *peer
	host string // of the requests that this side serves, as a stream would name it

	mu      sync.Mutex
	ended   bool
	lastID  uint32
	waiting []pendingCall
	held    []byte // lines that go out with the next one, or when timer fires
	timer   *time.Timer
	serving int
	ctx     context.Context //nolint:containedctx // of the requests that are being served; ends with the connection
	cancel  context.CancelFunc
}

type pendingCall struct {
	id    uint32
	reply chan line // closed if the connection ends first
}

// callBody returns the body of a request that can be sent as a call. It leaves the request unread.
func callBody(r *http.Request) (body []byte, ok bool) {
	if r.Method != http.MethodPost || !classOf(r.URL.Path).call || r.URL.RawQuery != "" || r.Header.Get("Content-Encoding") != "" ||
		r.GetBody == nil || r.ContentLength <= 0 || r.ContentLength > maxCallBytes {
		return nil, false
	}
	from, err := r.GetBody()
	if err != nil {
		return nil, false
	}
	body = make([]byte, r.ContentLength)
	_, err = io.ReadFull(from, body)
	return body, errors.Join(err, from.Close()) == nil && utf8.Valid(body) && bytes.IndexByte(body, '\n') < 0
}

// roundTrip sends a request for which callBody has returned body.
func (c *calls) roundTrip(r *http.Request, body []byte) (*http.Response, error) {
	_ = r.Body.Close() // it is in memory
	reply, err := c.call(r.Context(), r.URL.Path, body)
	if err != nil {
		return nil, err
	}
	return &http.Response{
		Status: strconv.Itoa(reply.status) + " " + http.StatusText(reply.status), StatusCode: reply.status,
		Proto: "HTTP/1.1", ProtoMajor: 1, ProtoMinor: 1, Header: http.Header{}, Request: r,
		Body: io.NopCloser(bytes.NewReader(reply.body)), ContentLength: int64(len(reply.body)),
	}, nil
}

// call sends a request and waits for its reply. Errors: ErrOffline, ctx's.
func (c *calls) call(ctx context.Context, path string, body []byte) (line, error) {
	c.mu.Lock()
	if c.ended {
		c.mu.Unlock()
		return line{}, ErrOffline
	}
	c.lastID++
	pending := pendingCall{c.lastID, make(chan line, 1)}
	c.waiting = append(c.waiting, pending)
	c.mu.Unlock()
	defer c.take(pending.id)
	if err := c.send(line{id: pending.id, path: path, body: body}); err != nil {
		return line{}, errors.Join(ErrOffline, err)
	}
	timeout := time.NewTimer(answerTimeout)
	defer timeout.Stop()
	select {
	case reply, ok := <-pending.reply:
		if !ok {
			return line{}, ErrOffline
		}
		return reply, nil
	case <-ctx.Done():
		return line{}, ctx.Err()
	case <-timeout.C:
		return line{}, fmt.Errorf("no reply to %s after %s", path, answerTimeout)
	}
}

// take removes a pending call and returns its channel, which is nil if the caller has given up.
func (c *calls) take(id uint32) chan<- line {
	c.mu.Lock()
	defer c.mu.Unlock()
	for i, p := range c.waiting {
		if p.id == id {
			if c.waiting = append(c.waiting[:i], c.waiting[i+1:]...); len(c.waiting) == 0 {
				c.waiting = nil
			}
			return p.reply
		}
	}
	return nil
}

// receive dispatches the lines of a text message. It never waits for a handler. Errors end the connection.
func (c *calls) receive(message []byte) error {
	for len(message) > 0 {
		l, rest, err := parseLine(message)
		if err != nil {
			return err
		}
		message = rest
		if l.path == "" {
			if reply := c.take(l.id); reply != nil {
				reply <- l
			}
			continue
		}
		switch ok, kill := c.peer.take(); {
		case kill:
			return errTooMany
		case ok:
			go c.serve(l)
		default:
			c.hold(line{id: l.id, status: http.StatusTooManyRequests})
		}
	}
	return nil
}

// send writes a line and those that were held for it.
func (c *calls) send(l line) error {
	message := c.takeHeld()
	if message == nil {
		message = make([]byte, 0, 32+len(l.body))
	}
	return c.conn.writeText(l.appendTo(message))
}

// hold keeps a line without a body back for a moment, so that it shares a packet with the next.
func (c *calls) hold(l line) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.ended || len(c.held) > maxCallBytes { // the peer sends faster than it reads, and its calls time out
		return
	}
	if c.held = l.appendTo(c.held); c.timer == nil {
		c.timer = time.AfterFunc(holdBriefly, func() {
			if message := c.takeHeld(); message != nil {
				_ = c.conn.writeText(message) // the reader reports it
			}
		})
	}
}

func (c *calls) takeHeld() []byte {
	c.mu.Lock()
	defer c.mu.Unlock()
	held := c.held
	if c.timer != nil {
		c.timer.Stop()
	}
	c.held, c.timer = nil, nil
	return held
}

// end fails the pending calls and cancels the handlers, because the connection has ended.
func (c *calls) end() {
	c.takeHeld()
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, p := range c.waiting {
		close(p.reply)
	}
	c.ended, c.waiting = true, nil
	if c.cancel != nil {
		c.cancel()
	}
}
