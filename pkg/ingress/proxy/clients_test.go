package proxy_test

import (
	"errors"
	"io"
	"net/http"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/atollhq/atoll/pkg/ingress/route"
)

func TestSlowHeaderGets408(t *testing.T) {
	t.Parallel()
	const partial = "GET / HTTP/1.1\r\nHost: shop.example\r\nX-Slow"
	f := newFixture(t)
	f.Limits.HeaderTimeout = time.Second
	f.serve(says("ok", route.Match{}))
	equal(t, "HTTP", f.dial().send(partial).receive().StatusCode, 408)
	if _, err := f.dial().reader.ReadByte(); !errors.Is(err, io.EOF) {
		t.Errorf("a silent connection ended with %v, want a close", err)
	}
	f.apply(route.Listener{TLS: &route.TLS{Certificates: []route.Certificate{certificate("any", route.AnyHost)}}})
	conn, _, err := f.dialTLS("")
	check(t, err)
	equal(t, "HTTPS", conn.send(partial).receive().StatusCode, 408)
}

func TestHugeHeaderGets431(t *testing.T) {
	f := newFixture(t).serve(says("ok", route.Match{}))
	equal(t, "60 KiB", f.get("/", "Cookie: "+strings.Repeat("x", 60<<10)).StatusCode, 200)
	equal(t, "80 KiB", f.get("/", "Cookie: "+strings.Repeat("x", 80<<10)).StatusCode, 431)
}

func TestBodyLimit(t *testing.T) {
	f := newFixture(t).serve(route.Rule{MaxBodyBytes: 4, Backends: to(echo(t, "app"))})
	const chunked = "POST / HTTP/1.1\r\nHost: x\r\nTransfer-Encoding: chunked\r\n\r\n"
	for request, want := range map[string]int{
		post("1234"): 200, post("12345"): 413,
		chunked + "4\r\n1234\r\n0\r\n\r\n": 200, chunked + "4\r\n1234\r\n1\r\n5\r\n0\r\n\r\n": 413, chunked + "zz\r\n": 400,
		"POST / HTTP/1.1\r\nHost: x\r\nContent-Length: 5\r\nExpect: 100-continue\r\n\r\n": 413,
	} {
		equal(t, request, f.dial().send(request).receive().StatusCode, want)
	}
	conn := f.dial().send("POST / HTTP/1.1\r\nHost: x\r\nContent-Length: 2\r\nExpect: 100-continue\r\n\r\n")
	equal(t, "interim", conn.receive().StatusCode, 100)
	equal(t, "final", conn.send("12").receive().String(), "200 app /12")
}

func TestStalledBodyEndsTheConnection(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	f.Limits.ClientTimeout = 200 * time.Millisecond
	f.serve(route.Rule{Match: path(route.PathExact, "/"), Backends: to(echo(t, "app"))})
	for target, want := range map[string]int{"/": 408, "/no-rule": 404} {
		conn := f.dial().send("POST " + target + " HTTP/1.1\r\nHost: x\r\nContent-Length: 10\r\n\r\nhalf")
		equal(t, target, conn.receive().StatusCode, want)
		if _, err := conn.reader.ReadByte(); err == nil || errors.Is(err, os.ErrDeadlineExceeded) {
			t.Errorf("%s: the connection stayed open: %v", target, err)
		}
	}
	body, writer := io.Pipe()
	defer writer.Close()
	response, err := h2cClient(t).Post(f.url(), "text/plain", body)
	check(t, err)
	equal(t, "HTTP/2", response.StatusCode, 408)
}

func TestClientThatDoesNotReadReleasesTheBackend(t *testing.T) {
	released := make(chan bool, 2)
	f := newFixture(t)
	f.Limits.ClientTimeout = 200 * time.Millisecond
	f.serve(route.Rule{Backends: to(server(t, func(w http.ResponseWriter, _ *http.Request) {
		for chunk := make([]byte, 64<<10); ; {
			if _, err := w.Write(chunk); err != nil {
				released <- true
				return
			}
		}
	}))})
	f.dial().send("GET / HTTP/1.1\r\nHost: x\r\n\r\n")
	client := h2cClient(t)
	client.Timeout = 0
	response, err := client.Get(f.url())
	check(t, err)
	defer response.Body.Close()
	eventually(t, "the HTTP/1 and the HTTP/2 request have ended", func() bool { return len(released) == 2 })
}

func TestConnectionLimits(t *testing.T) {
	for name, lower := range map[string]func(*fixture){
		"total":      func(f *fixture) { f.Limits.Connections = 1 },
		"per client": func(f *fixture) { f.Limits.ConnectionsPerClient = 1 },
	} {
		f := newFixture(t)
		lower(f)
		first := f.serve(says("ok", route.Match{})).dial()
		equal(t, name+", first", first.request("GET /", "x").StatusCode, 200)
		equal(t, name+", second", f.dial().receive().StatusCode, 503)
		check(t, first.Close())
		eventually(t, "a connection is admitted again", func() bool {
			response, err := h2cClient(t).Get(f.url())
			return err == nil && read(t, response, nil).StatusCode == 200
		})
	}
}

func TestRequestLimit(t *testing.T) {
	entered, release := make(chan bool, 2), make(chan bool)
	f := newFixture(t)
	f.Limits.Requests = 1
	f.serve(route.Rule{Backends: to(server(t, func(http.ResponseWriter, *http.Request) {
		entered <- true
		<-release
	}))})
	first := f.dial().send("GET / HTTP/1.1\r\nHost: x\r\n\r\n")
	<-entered
	equal(t, "second", f.get("/").StatusCode, 503)
	close(release)
	equal(t, "first", first.receive().StatusCode, 200)
	eventually(t, "a request is admitted again", func() bool { return f.get("/").StatusCode == 200 })
}
