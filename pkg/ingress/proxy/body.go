package proxy

import (
	"context"
	"errors"
	"io"
	"net/http"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

var (
	errBackendTimeout = errors.New("the backend did not answer within the rule's timeout")
	errBodyTooLarge   = errors.New("the request body exceeds the rule's limit")
)

// lingerTime is how long the server discards the rest of a request body after the response. Closing a socket with unread
// input resets the connection, and the client may then lose the response.
const lingerTime = time.Second

// requestBody streams a client's body to the backend. It bounds the body's size and the pauses of both peers, and it tells
// a fault of the client from one of the backend. The transport reads it in a goroutine that can outlive the handler.
type requestBody struct {
	x          *exchange
	controller *http.ResponseController
	pause      time.Duration // zero for no bound
	limitBytes int64
	readBytes  int64

	started, ended atomic.Bool
	status         atomic.Int32 // the answer to a client that is at fault

	mu       sync.Mutex
	finished bool // the handler has returned, and the controller must not be used
	reading  sync.WaitGroup
}

func newRequestBody(x *exchange) *requestBody {
	b := &requestBody{x: x, controller: http.NewResponseController(x.w), pause: x.proxy.Limits.ClientTimeout}
	if x.request.ProtoMajor > 1 && strings.HasPrefix(x.request.Header.Get("Content-Type"), "application/grpc") {
		b.pause = 0 // a gRPC stream is silent between its messages
	}
	// Otherwise the HTTP/1 server discards the rest of the body when the response begins.
	_ = b.controller.EnableFullDuplex()
	return b
}

func (b *requestBody) Read(p []byte) (int, error) {
	if b.ended.Load() {
		return 0, io.EOF
	}
	if !b.beginRead() {
		return 0, http.ErrBodyReadAfterClose
	}
	defer b.reading.Done()
	b.x.watchdog.enter(phaseRequest, 0) // waiting for the client does not count against the backend
	n, err := b.x.request.Body.Read(p)
	b.readBytes += int64(n)
	switch {
	case b.limitBytes > 0 && b.readBytes > b.limitBytes:
		b.status.Store(http.StatusRequestEntityTooLarge)
		return 0, errBodyTooLarge
	case err == nil:
	case errors.Is(err, io.EOF):
		b.ended.Store(true)
	case errors.Is(err, os.ErrDeadlineExceeded):
		b.status.Store(http.StatusRequestTimeout)
	default:
		b.status.Store(http.StatusBadRequest)
	}
	b.endRead()
	b.x.awaitBackend(b.ended.Load())
	return n, err
}

func (b *requestBody) beginRead() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.finished {
		return false
	}
	b.started.Store(true)
	b.reading.Add(1)
	if b.pause > 0 {
		_ = b.controller.SetReadDeadline(time.Now().Add(b.pause))
	}
	return true
}

// endRead clears the deadline, which on HTTP/2 would also expire while the backend is the one that is slow.
func (b *requestBody) endRead() {
	b.mu.Lock()
	defer b.mu.Unlock()
	if !b.finished && b.pause > 0 {
		_ = b.controller.SetReadDeadline(time.Time{})
	}
}

// Close does nothing, so that the body can go to another endpoint after a failed connect.
func (b *requestBody) Close() error { return nil }

// finish must be called before the handler returns.
func (b *requestBody) finish() {
	b.mu.Lock()
	b.finished = true
	b.mu.Unlock()
	if b.x.request.ProtoMajor > 1 || b.ended.Load() {
		return
	}
	// The server would interrupt a pending read itself, but would then discard the rest of the body without a deadline.
	_ = b.controller.SetReadDeadline(time.Now().Add(lingerTime))
	_ = b.controller.Flush()
	b.reading.Wait()
}

// responseBody bounds the pauses of a response: the backend's during Read, and an HTTP/2 client's between two Reads.
type responseBody struct {
	io.ReadCloser
	x *exchange
}

func (b *responseBody) Read(p []byte) (int, error) {
	b.x.boundStreamWrite(false)
	b.x.watchdog.enter(phaseResponse, b.x.rule.Timeouts.Read)
	n, err := b.ReadCloser.Read(p)
	b.x.watchdog.enter(phaseResponse, 0)
	b.x.boundStreamWrite(true)
	return n, err
}

// phase is how far an exchange with a backend has come.
type phase int

const (
	phaseRequest phase = iota
	phaseResponse
	phaseDone
)

// watchdog cancels an exchange whose backend makes no progress.
type watchdog struct {
	cancel context.CancelCauseFunc

	mu    sync.Mutex
	phase phase
	timer *time.Timer
}

// enter replaces the running timeout by d, or by none if d is not positive. A call for an earlier phase is ignored: a
// request body can still be streaming when the response has begun.
func (w *watchdog) enter(p phase, d time.Duration) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if p < w.phase {
		return
	}
	w.phase = p
	switch {
	case d > 0 && w.timer == nil:
		w.timer = time.AfterFunc(d, func() { w.cancel(errBackendTimeout) })
	case d > 0:
		w.timer.Reset(d)
	case w.timer != nil:
		w.timer.Stop()
	}
}
