package proxy_test

import (
	"bufio"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"testing"
	"time"

	"github.com/atollhq/atoll/internal/certtest"
	"github.com/atollhq/atoll/internal/checktest"
	"github.com/atollhq/atoll/pkg/ingress/proxy"
	"github.com/atollhq/atoll/pkg/ingress/route"
)

// patience bounds waits for things that must happen. No test passes or fails by how fast they happen.
const patience = 30 * time.Second

// fixture is a proxy with one listener on a free loopback port.
type fixture struct {
	*proxy.Proxy
	t      *testing.T
	socket net.Listener
}

func newFixture(t *testing.T) *fixture {
	t.Helper()
	socket, err := net.Listen("tcp", "127.0.0.1:0")
	check(t, err)
	f := &fixture{Proxy: proxy.New(slog.New(slog.NewTextHandler(t.Output(), nil))), t: t, socket: socket}
	t.Cleanup(f.Close)
	return f
}

func (f *fixture) apply(l route.Listener) []route.Problem {
	l.Name, l.Port = "test", 8080
	return f.ApplyWith(route.Table{Listeners: []route.Listener{l}}, func(netip.AddrPort) (net.Listener, error) { return f.socket, nil })
}

// serve applies rules for every host.
func (f *fixture) serve(rules ...route.Rule) *fixture {
	f.t.Helper()
	if problems := f.apply(route.Listener{Hosts: []route.VirtualHost{{Rules: rules}}}); problems != nil {
		f.t.Fatal(problems)
	}
	return f
}

func (f *fixture) url() string { return "http://" + f.socket.Addr().String() }

// rawConn sends bytes as they are, which an HTTP client would normalise or refuse.
type rawConn struct {
	net.Conn
	t      *testing.T
	reader *bufio.Reader
}

func (f *fixture) dial() *rawConn {
	f.t.Helper()
	conn, err := net.Dial("tcp", f.socket.Addr().String())
	check(f.t, err)
	return newRawConn(f.t, conn)
}

func (f *fixture) dialTLS(serverName string) (*rawConn, string, error) {
	conn, err := tls.Dial("tcp", f.socket.Addr().String(), &tls.Config{ServerName: serverName, InsecureSkipVerify: true})
	if err != nil {
		return nil, "", err
	}
	return newRawConn(f.t, conn), conn.ConnectionState().PeerCertificates[0].Subject.CommonName, nil
}

func newRawConn(t *testing.T, conn net.Conn) *rawConn {
	t.Cleanup(func() { _ = conn.Close() })
	check(t, conn.SetDeadline(time.Now().Add(patience)))
	return &rawConn{conn, t, bufio.NewReader(conn)}
}

type answer struct {
	*http.Response
	text string
}

func (a answer) String() string { return fmt.Sprintf("%d %s", a.StatusCode, a.text) }

func (c *rawConn) send(text string) *rawConn {
	c.t.Helper()
	_, err := io.WriteString(c, text)
	check(c.t, err)
	return c
}

func (c *rawConn) receive() answer {
	c.t.Helper()
	response, err := http.ReadResponse(c.reader, nil)
	return read(c.t, response, err)
}

func read(t *testing.T, response *http.Response, err error) answer {
	t.Helper()
	check(t, err)
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	check(t, err)
	return answer{response, string(body)}
}

// request sends a line such as "GET /a" with the given header lines.
func (c *rawConn) request(line, host string, headers ...string) answer {
	c.t.Helper()
	text := line + " HTTP/1.1\r\nHost: " + host + "\r\n"
	for _, h := range headers {
		text += h + "\r\n"
	}
	return c.send(text + "\r\n").receive()
}

func (f *fixture) get(target string, headers ...string) answer {
	f.t.Helper()
	conn := f.dial()
	defer conn.Close()
	return conn.request("GET "+target, "shop.example", headers...)
}

func h2cClient(t *testing.T) *http.Client {
	transport := &http.Transport{Protocols: new(http.Protocols)}
	transport.Protocols.SetUnencryptedHTTP2(true)
	t.Cleanup(transport.CloseIdleConnections)
	return &http.Client{Transport: transport, Timeout: patience}
}

// server starts a backend that speaks HTTP/1.1 and h2c.
func server(t *testing.T, handler http.HandlerFunc) netip.AddrPort {
	s := httptest.NewUnstartedServer(handler)
	s.Config.Protocols = new(http.Protocols)
	s.Config.Protocols.SetHTTP1(true)
	s.Config.Protocols.SetUnencryptedHTTP2(true)
	s.Start()
	t.Cleanup(func() {
		s.CloseClientConnections()
		s.Close()
	})
	return netip.MustParseAddrPort(s.Listener.Addr().String())
}

// echo starts a backend that answers with its name, the request's target and body, and each header as Got-NAME.
func echo(t *testing.T, name string) netip.AddrPort {
	return server(t, func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		for key, values := range r.Header {
			w.Header()["Got-"+key] = values
		}
		w.Header().Set("Got-Host", r.Host)
		_, _ = fmt.Fprintf(w, "%s %s%s", name, r.RequestURI, body)
	})
}

func to(endpoints ...netip.AddrPort) []route.Backend {
	return []route.Backend{{Name: "backend", Weight: 1, Endpoints: endpoints}}
}

// says is a rule that answers with its own name.
func says(name string, match route.Match) route.Rule {
	return route.Rule{Name: name, Match: match, Respond: &route.Response{ContentType: "text/plain", Body: name}}
}

func path(kind route.PathType, value string) route.Match {
	return route.Match{Path: route.PathMatch{Type: kind, Value: value}}
}

func certificate(name string, hosts ...route.Host) route.Certificate {
	pair := certtest.Issue(nil, name, x509.Certificate{})
	return route.Certificate{Name: name, Hosts: hosts, CertPEM: string(pair.CertPEM), KeyPEM: string(pair.KeyPEM)}
}

var check = checktest.NoError

func equal[T comparable](t *testing.T, what string, got, want T) {
	t.Helper()
	if got != want {
		t.Errorf("%s: got %v, want %v", what, got, want)
	}
}

var eventually = checktest.Eventually
