package proxy_test

import (
	"io"
	"net"
	"net/http"
	"sync/atomic"
	"testing"
	"time"

	"github.com/atollhq/atoll/pkg/ingress/route"
)

// The backend has gunicorn's keep-alive timeout and always loses the race: it closes when the next request arrives.
func TestPostAvoidsAConnectionThatTheBackendIsClosing(t *testing.T) {
	t.Parallel()
	const keepAlive = 2 * time.Second
	var received atomic.Int32
	conn := newFixture(t).serve(route.Rule{Backends: to(scripted(t, func(w io.Writer, _, _ int) bool {
		received.Add(1)
		writeText(w, okResponse("booked"))
		answered := time.Now()
		_, err := w.(net.Conn).Read(make([]byte, 1))
		if err == nil {
			t.Errorf("the connection was reused after %s", time.Since(answered))
		}
		return false
	}))}).dial()
	equal(t, "first sale", conn.request("POST /", "x", "Content-Length: 0").String(), "200 booked")
	<-time.After(keepAlive) // the sockets are real, so the time cannot be simulated
	equal(t, "second sale", conn.request("POST /", "x", "Content-Length: 0").String(), "200 booked")
	equal(t, "sales at the backend", received.Load(), 2)
}

func TestPostIsNotRepeatedWhenAReusedConnectionCloses(t *testing.T) {
	for _, header := range []string{"Accept: */*", "Idempotency-Key: 1", "X-Idempotency-Key: 1"} {
		var received atomic.Int32
		conn := newFixture(t).serve(route.Rule{Backends: to(scripted(t, func(w io.Writer, _, _ int) bool {
			return received.Add(1) != 2 && writeText(w, okResponse("fine"))
		}))}).dial()
		equal(t, "first answer", conn.request("GET /", "x").text, "fine")
		equal(t, header, conn.request("POST /", "x", "Content-Length: 0", header).StatusCode, http.StatusBadGateway)
		equal(t, header+": requests at the backend", received.Load(), 2)
	}
}

func TestIdempotencyKeyReachesTheBackend(t *testing.T) {
	conn := newFixture(t).serve(route.Rule{Backends: to(echo(t, "app"))}).dial()
	got := conn.request("POST /", "x", "Content-Length: 0", "Idempotency-Key: sale-1")
	equal(t, "key", got.Header.Get("Got-Idempotency-Key"), "sale-1")
}
