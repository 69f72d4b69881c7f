package proxy_test

import (
	"bytes"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"testing"

	"github.com/atollhq/atoll/pkg/ingress/proxy"
	"github.com/atollhq/atoll/pkg/ingress/route"
)

// BenchmarkRequest sends requests over one connection. The figures of "forwarded" include the backend's.
func BenchmarkRequest(b *testing.B) {
	const body = "sold\n"
	backend := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { _, _ = io.WriteString(w, body) }))
	defer backend.Close()
	socket, err := net.Listen("tcp", "127.0.0.1:0")
	check(b, err)
	p := proxy.New(slog.New(slog.DiscardHandler))
	defer p.Close()
	rules := []route.Rule{
		{Name: "Ingress shop/till", Match: path(route.PathPrefix, "/answered"), Respond: &route.Response{ContentType: "text/plain", Body: body}},
		{Name: "Ingress shop/till", Backends: to(netip.MustParseAddrPort(backend.Listener.Addr().String()))},
	}
	table := route.Table{Listeners: []route.Listener{{Port: 80, Hosts: []route.VirtualHost{{Rules: rules}}}}}
	if problems := p.ApplyWith(table, func(netip.AddrPort) (net.Listener, error) { return socket, nil }); problems != nil {
		b.Fatal(problems)
	}
	for _, name := range []string{"answered", "forwarded"} {
		b.Run(name, func(b *testing.B) {
			conn, err := net.Dial("tcp", socket.Addr().String())
			check(b, err)
			defer func() { _ = conn.Close() }()
			request, response := []byte("GET /"+name+" HTTP/1.1\r\nHost: shop.example\r\nUser-Agent: till\r\n\r\n"), make([]byte, 4096)
			b.ReportAllocs()
			for b.Loop() {
				if _, err := conn.Write(request); err != nil {
					b.Fatal(err)
				}
				if n, err := conn.Read(response); err != nil || !bytes.HasSuffix(response[:n], []byte(body)) {
					b.Fatalf("%q, %v", response[:n], err)
				}
			}
		})
	}
}
