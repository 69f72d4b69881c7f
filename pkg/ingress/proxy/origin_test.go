package proxy_test

import (
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"testing"

	"github.com/atollhq/atoll/internal/certtest"
	"github.com/atollhq/atoll/pkg/ingress/accesslog"
	"github.com/atollhq/atoll/pkg/ingress/route"
)

func ranges(texts ...string) (all []netip.Prefix) {
	for _, text := range texts {
		all = append(all, netip.MustParsePrefix(text))
	}
	return all
}

// behindProxies serves plain rules as port 80 and secure rules as port 443. The result reaches the latter.
func (f *fixture) behindProxies(trusted []netip.Prefix, plain, secure []route.Rule) *fixture {
	f.t.Helper()
	socket, err := net.Listen("tcp", "127.0.0.1:0")
	check(f.t, err)
	ca := certtest.NewCA()
	table := route.Table{TrustedProxies: trusted, Listeners: []route.Listener{
		{Name: "http", Port: 80, Hosts: []route.VirtualHost{{Rules: plain}}},
		{
			Name: "https", Port: 443, Hosts: []route.VirtualHost{{Rules: secure}},
			TLS:       &route.TLS{StrictSNI: true, Certificates: []route.Certificate{certificate("default", route.AnyHost)}},
			ClientCAs: map[string]string{"tills": string(ca.CertPEM)},
		},
	}}
	sockets := map[uint16]net.Listener{80: f.socket, 443: socket}
	problems := f.ApplyWith(table, func(a netip.AddrPort) (net.Listener, error) { return sockets[a.Port()], nil })
	if problems != nil {
		f.t.Fatal(problems)
	}
	return &fixture{Proxy: f.Proxy, t: f.t, socket: socket}
}

func seenByBackend(a answer) string {
	h := a.Header
	return fmt.Sprint(h["Got-X-Forwarded-For"], h["Got-X-Real-Ip"], h["Got-X-Forwarded-Proto"], h["Got-X-Forwarded-Port"])
}

func TestTrustedProxyNamesTheClient(t *testing.T) {
	f := newFixture(t)
	f.behindProxies(ranges("127.0.0.1/32", "10.0.0.0/28"), []route.Rule{{Backends: to(echo(t, "app"))}}, nil)
	conn := f.dial() // one connection carries all clients
	for _, row := range []struct{ name, header, client string }{
		{"one proxy", "192.0.2.1", "192.0.2.1"},
		{"the client's own entry", "198.51.100.1, 192.0.2.2", "192.0.2.2"},
		{"two proxies", "198.51.100.1, 192.0.2.3,10.0.0.1", "192.0.2.3"},
		{"two lines", "198.51.100.1\r\nX-Forwarded-For: 192.0.2.4", "192.0.2.4"},
		{"only proxies", "10.0.0.2, 10.0.0.1", "10.0.0.2"},
		{"a port", "192.0.2.5:4711", "192.0.2.5"},
		{"IPv6", "[2001:db8::1]:4711", "2001:db8::1"},
		{"IPv4 in IPv6", "::ffff:192.0.2.6", "192.0.2.6"},
		{"not an address", "192.0.2.7, unknown", "127.0.0.1"},
		{"empty", "", "127.0.0.1"},
	} {
		got := seenByBackend(conn.request("GET /", "x", "X-Forwarded-For: "+row.header, "X-Real-IP: 198.51.100.1"))
		equal(t, row.name, got, fmt.Sprintf("[%s] [%[1]s] [http] [80]", row.client))
	}
	for _, row := range []struct{ host, header, want string }{
		{"x", "HTTPS", "[https] [443]"}, {"x:8443", "https", "[https] [8443]"},
		{"x", "wss", "[https] [443]"}, {"x:8080", "https, WS", "[http] [8080]"},
		{"x", "https, http", "[http] [80]"}, {"x", "gopher", "[http] [80]"},
	} {
		got := seenByBackend(conn.request("GET /", row.host, "X-Forwarded-Proto: "+row.header, "X-Forwarded-Port: 1"))
		equal(t, row.header, got, "[127.0.0.1] [127.0.0.1] "+row.want)
	}
}

func TestOtherPeersAreNotTrusted(t *testing.T) {
	f := newFixture(t)
	f.behindProxies(ranges("10.0.0.0/28"), []route.Rule{{Backends: to(echo(t, "app"))}}, nil)
	got := f.get("/", "X-Forwarded-For: 192.0.2.1, 10.0.0.1", "X-Forwarded-Proto: https")
	equal(t, "headers", seenByBackend(got), "[127.0.0.1] [127.0.0.1] [http] [80]")
}

func TestSourceRangesAndTheLogUseTheForwardedClient(t *testing.T) {
	f, entries := newFixture(t), make(chan accesslog.Entry, 1)
	f.AccessLog = func(e accesslog.Entry) { entries <- e }
	rule := says("office", route.Match{})
	rule.AllowSources, rule.DenySources = ranges("192.0.2.0/24", "127.0.0.1/32"), ranges("192.0.2.9/32")
	rule.AccessLog = true
	f.behindProxies(ranges("127.0.0.1/32"), []route.Rule{rule}, nil)
	for client, status := range map[string]int{"192.0.2.1": 200, "192.0.2.9": 403, "198.51.100.1": 403} {
		equal(t, client, f.get("/", "X-Forwarded-For: "+client).StatusCode, status)
		equal(t, "logged client", (<-entries).Client, client)
	}
}

func TestRedirectToHTTPSFollowsTheForwardedScheme(t *testing.T) {
	f, app := newFixture(t), to(echo(t, "app"))
	pay, moved := path(route.PathExact, "/pay"), path(route.PathExact, "/old")
	home := &route.Redirect{Status: http.StatusFound, Path: &route.PathRewrite{Type: route.RewriteFull, Value: "/home"}}
	secure := f.behindProxies(ranges("127.0.0.1/32"), []route.Rule{
		says("only on port 80", path(route.PathExact, "/plain")),
		{Redirect: &route.Redirect{Status: http.StatusPermanentRedirect, Scheme: "https"}, Backends: app},
	}, []route.Rule{
		{Match: pay, ClientCert: &route.ClientCert{CAs: "tills", Depth: 1}, Backends: app},
		{Match: moved, Redirect: home}, {Backends: app},
	})
	const viaHTTP, viaHTTPS = "X-Forwarded-Proto: http", "X-Forwarded-Proto: https"
	equal(t, "no scheme", f.get("/").Header.Get("Location"), "https://shop.example/")
	equal(t, "HTTP", f.get("/", viaHTTP).Header.Get("Location"), "https://shop.example/")
	equal(t, "HTTPS", f.get("/", viaHTTPS).String(), "200 app /")
	equal(t, "a route without HTTPS", f.get("/plain", viaHTTPS).text, "only on port 80")
	equal(t, "another redirect", f.get("/old", viaHTTPS).Header.Get("Location"), "https://shop.example/home")
	equal(t, "a client certificate", f.get("/pay", viaHTTPS).StatusCode, http.StatusBadRequest)

	conn, _, err := secure.dialTLS("shop.example")
	check(t, err)
	equal(t, "HTTP, forwarded over TLS", conn.request("GET /", "shop.example", viaHTTP).StatusCode, 308)
	equal(t, "HTTPS, forwarded over TLS", conn.request("GET /", "shop.example", viaHTTPS).String(), "200 app /")
}

func TestTrustedProxyHasNoConnectionLimitOfItsOwn(t *testing.T) {
	f := newFixture(t)
	f.Limits.ConnectionsPerClient, f.Limits.Connections = 1, 2
	f.behindProxies(ranges("127.0.0.1/32"), []route.Rule{says("app", route.Match{})}, nil)
	equal(t, "first connection", f.dial().request("GET /", "x").StatusCode, http.StatusOK)
	equal(t, "second connection", f.dial().request("GET /", "x").StatusCode, http.StatusOK)
	equal(t, "beyond the node's limit", f.dial().receive().StatusCode, http.StatusServiceUnavailable)
}
