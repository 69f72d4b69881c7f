package proxy_test

import (
	"bufio"
	"context"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/coder/websocket"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/health"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/status"

	"github.com/atollhq/atoll/pkg/ingress/route"
)

func TestGRPCOverTLS(t *testing.T) {
	socket, err := net.Listen("tcp", "127.0.0.1:0")
	check(t, err)
	backend, service := grpc.NewServer(), health.NewServer()
	healthpb.RegisterHealthServer(backend, service)
	go func() { _ = backend.Serve(socket) }()
	defer backend.Stop()
	backends := to(netip.MustParseAddrPort(socket.Addr().String()))
	backends[0].Protocol = route.H2C
	f := newFixture(t)
	f.apply(route.Listener{
		TLS:   &route.TLS{Certificates: []route.Certificate{certificate("any", route.AnyHost)}},
		Hosts: []route.VirtualHost{{Rules: []route.Rule{{Backends: backends}}}},
	})

	conn, err := grpc.NewClient(f.socket.Addr().String(), grpc.WithTransportCredentials(credentials.NewTLS(&tls.Config{InsecureSkipVerify: true})))
	check(t, err)
	defer conn.Close()
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	client := healthpb.NewHealthClient(conn)
	_, err = client.Check(ctx, &healthpb.HealthCheckRequest{})
	check(t, err)
	for range 50 { // a response of trailers only must stay a single frame
		_, err = client.Check(ctx, &healthpb.HealthCheckRequest{Service: "unknown"})
		equal(t, "status of an error", status.Code(err), codes.NotFound)
	}
	watch, err := client.Watch(ctx, &healthpb.HealthCheckRequest{})
	check(t, err)
	for _, want := range []string{"SERVING", "NOT_SERVING"} {
		update, err := watch.Recv()
		check(t, err)
		equal(t, "streamed", update.GetStatus().String(), want)
		service.Shutdown()
	}
}

func TestBothDirectionsStreamAndTrailersArrive(t *testing.T) {
	backends := to(server(t, func(w http.ResponseWriter, r *http.Request) {
		_ = http.NewResponseController(w).EnableFullDuplex()
		w.Header().Set("Content-Type", "text/event-stream")
		for lines := bufio.NewScanner(r.Body); lines.Scan(); w.(http.Flusher).Flush() {
			_, _ = io.WriteString(w, lines.Text()+"\n")
		}
		w.Header().Set(http.TrailerPrefix+"Outcome", "done")
	}))
	for protocol, client := range map[route.Protocol]*http.Client{route.H2C: h2cClient(t), route.HTTP1: {Timeout: patience}} {
		backends[0].Protocol = protocol
		f := newFixture(t).serve(route.Rule{Backends: backends})
		body, writer := io.Pipe()
		response, err := client.Post(f.url(), "text/plain", io.MultiReader(strings.NewReader("one\n"), body))
		check(t, err)
		lines := bufio.NewScanner(response.Body)
		lines.Scan()
		equal(t, "first event", lines.Text(), "one")
		_, err = io.WriteString(writer, "two\n")
		check(t, errors.Join(err, writer.Close()))
		lines.Scan()
		equal(t, "second event", lines.Text(), "two")
		equal(t, "trailer", read(t, response, nil).Trailer.Get("Outcome"), "done")
	}
}

func TestHTTPSBackend(t *testing.T) {
	backend := httptest.NewTLSServer(http.NotFoundHandler())
	defer backend.Close()
	backends := to(netip.MustParseAddrPort(backend.Listener.Addr().String()))
	backends[0].Protocol = route.HTTPS
	equal(t, "answer", newFixture(t).serve(route.Rule{Backends: backends}).get("/").text, "404 page not found\n")
}

func TestRouteChangesDropNoRequest(t *testing.T) {
	endpoints := []netip.AddrPort{echo(t, "a"), echo(t, "b")}
	f := newFixture(t).serve(route.Rule{Backends: to(endpoints[0])})
	var clients sync.WaitGroup
	for range 4 {
		conn := f.dial()
		clients.Go(func() {
			for range 200 {
				equal(t, "status", conn.send(post("sale")).receive().StatusCode, 200)
			}
		})
	}
	finished := make(chan struct{})
	go func() {
		clients.Wait()
		close(finished)
	}()
	for i := 0; ; i++ {
		select {
		case <-finished:
			return
		case <-time.After(time.Millisecond):
			f.serve(route.Rule{Backends: to(endpoints[i%2])})
		}
	}
}

func TestRemovedListenerDrains(t *testing.T) {
	f := newFixture(t)
	f.Limits.DrainGrace = time.Hour
	f.serve(route.Rule{Backends: to(server(t, func(w http.ResponseWriter, r *http.Request) {
		if c, err := websocket.Accept(w, r, nil); err == nil {
			stream := websocket.NetConn(r.Context(), c, websocket.MessageText)
			defer stream.Close()
			_, _ = io.Copy(stream, stream)
		}
	}))})
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	socket, _, err := websocket.Dial(ctx, f.url(), nil)
	check(t, err)
	idle := f.dial()
	equal(t, "before", idle.request("GET /", "x").Close, false)

	f.Apply(route.Table{})
	if _, err := net.Dial("tcp", f.socket.Addr().String()); err == nil {
		t.Error("the port is still open")
	}
	last := idle.request("GET /", "x")
	equal(t, "deleted route", last.StatusCode, 404)
	equal(t, "Connection: close", last.Close, true)
	check(t, socket.Write(ctx, websocket.MessageText, []byte("still open")))
	_, echoed, err := socket.Read(ctx)
	check(t, err)
	equal(t, "WebSocket", string(echoed), "still open")

	check(t, socket.Close(websocket.StatusNormalClosure, ""))
	f.Drain(ctx)
	check(t, ctx.Err())
}
