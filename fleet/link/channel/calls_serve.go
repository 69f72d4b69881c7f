package channel

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net/http"
	"net/url"
	"runtime/debug"
	"time"
	"unicode/utf8"

	"github.com/atollhq/atoll/fleet/api/wire"
)

// callTimeout bounds a handler. Unlike a stream, a call does not show that its caller has given up.
const callTimeout = time.Minute

// serve answers a request for which the peer has a free slot.
func (c *calls) serve(request line) {
	defer c.peer.put()
	ctx, ok := c.beginServing()
	if !ok {
		return
	}
	defer c.endServing()
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	reply := c.handle(ctx, request)
	if reply.id = request.id; request.path == wire.PathPoke && len(reply.body) == 0 {
		c.hold(reply) // a hello follows
		return
	}
	_ = c.send(reply) // the reader reports it
}

func (c *calls) beginServing() (ctx context.Context, ok bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.ended {
		return nil, false
	}
	if c.serving++; c.ctx == nil {
		c.ctx, c.cancel = context.WithCancel(context.Background())
	}
	return c.ctx, true
}

func (c *calls) endServing() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.serving--; c.serving == 0 {
		c.cancel()
		c.ctx, c.cancel = nil, nil
	}
}

// handle runs the peer's handler. As in an HTTP server, a panic fails only its request.
func (c *calls) handle(ctx context.Context, request line) (reply line) {
	if !classOf(request.path).call {
		return line{status: http.StatusNotFound}
	}
	defer func() {
		if p := recover(); p != nil {
			if err, _ := p.(error); !errors.Is(err, http.ErrAbortHandler) {
				c.conn.server.log.Error("a request's handler has panicked", "path", request.path, "panic", p, "stack", string(debug.Stack()))
			}
			reply = line{status: http.StatusInternalServerError}
		}
	}()
	r := http.Request{
		Method: http.MethodPost, Host: c.host, URL: &url.URL{Path: request.path}, RequestURI: request.path, Header: http.Header{},
		Proto: "HTTP/1.1", ProtoMajor: 1, ProtoMinor: 1,
		Body: io.NopCloser(bytes.NewReader(request.body)), ContentLength: int64(len(request.body)),
	}
	w := &replyWriter{header: http.Header{}}
	c.peer.handler.ServeHTTP(w, r.WithContext(ctx))
	return w.reply()
}

// replyWriter collects a handler's response. Headers are not sent.
type replyWriter struct {
	header  http.Header
	status  int
	body    []byte
	tooLong bool
}

func (w *replyWriter) Header() http.Header { return w.header }

func (w *replyWriter) WriteHeader(status int) {
	if w.status == 0 && status >= http.StatusOK {
		w.status = status
	}
}

func (w *replyWriter) Write(p []byte) (int, error) {
	w.WriteHeader(http.StatusOK)
	if len(w.body)+len(p) > maxReplyBytes {
		w.tooLong = true
		return 0, errors.New("the reply is too long")
	}
	w.body = append(w.body, p...)
	return len(p), nil
}

func (w *replyWriter) reply() line {
	w.WriteHeader(http.StatusOK)
	if w.tooLong || !utf8.Valid(w.body) {
		return line{status: http.StatusInternalServerError, body: []byte(`{"detail":"the reply is too long, or is not text"}`)}
	}
	body := bytes.TrimSuffix(w.body, []byte{'\n'})
	if bytes.IndexByte(body, '\n') >= 0 { // in JSON a line break is the same as a space
		body = bytes.ReplaceAll(body, []byte{'\n'}, []byte{' '})
	}
	return line{status: w.status, body: body}
}
