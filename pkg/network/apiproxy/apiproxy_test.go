package apiproxy_test

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/atollhq/atoll/pkg/network/apiproxy"
	"github.com/atollhq/atoll/pkg/network/porttest"
	"github.com/atollhq/atoll/pkg/security/pki"
)

// server is an API server that says its name, and whether it is ready.
type server struct {
	*httptest.Server
	ready atomic.Bool
}

func (s *server) address() string { return s.Listener.Addr().String() }

func start(t *testing.T, dir, name string) *server {
	t.Helper()
	s := &server{}
	s.ready.Store(true)
	s.Server = httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/readyz" && len(r.TLS.PeerCertificates) == 0 { // as with --kube-apiserver-arg anonymous-auth=false
			w.WriteHeader(http.StatusUnauthorized)
			return
		}
		if r.URL.Path == "/readyz" && !s.ready.Load() {
			w.WriteHeader(http.StatusInternalServerError)
			return
		}
		_, _ = io.WriteString(w, name)
	}))
	pair, err := tls.LoadX509KeyPair(pki.PathsIn(dir).APIServer, pki.PathsIn(dir).APIServer)
	if err != nil {
		t.Fatal(err)
	}
	s.TLS = &tls.Config{Certificates: []tls.Certificate{pair}, ClientAuth: tls.RequestClientCert}
	s.StartTLS()
	t.Cleanup(s.Close)
	return s
}

// ask is a client that has a connection already.
func ask(conn net.Conn, roots *x509.CertPool) (string, error) {
	client := &http.Client{Timeout: time.Minute, Transport: &http.Transport{
		DialTLSContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
			c := tls.Client(conn, &tls.Config{RootCAs: roots, ServerName: "127.0.0.1"})
			return c, c.HandshakeContext(ctx)
		},
	}}
	defer client.CloseIdleConnections()
	response, err := client.Get("https://127.0.0.1/x")
	if err != nil {
		return "", err
	}
	defer response.Body.Close()
	text, err := io.ReadAll(response.Body)
	return string(text), err
}

func TestClientsReachALivingServer(t *testing.T) {
	dir := t.TempDir()
	if _, err := pki.Ensure(dir, pki.Subject{NodeName: "n", Addresses: []netip.Addr{netip.MustParseAddr("127.0.0.1")}}, &pki.Clock{}, slog.New(slog.DiscardHandler)); err != nil {
		t.Fatal(err)
	}
	authority := filepath.Join(t.TempDir(), "ca.crt")
	data, err := os.ReadFile(pki.PathsIn(dir).ServerCA.Cert)
	if err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(authority, data, 0o600); err != nil {
		t.Fatal(err)
	}
	local, other := start(t, dir, "local"), start(t, dir, "other")
	dead, listen := porttest.Reserve(t), porttest.Reserve(t).String()
	proxy := apiproxy.New(apiproxy.Config{
		Listen: listen, Authority: authority, Client: pki.PathsIn(dir).AgentClient, CheckEvery: 20 * time.Millisecond,
		Servers: func() []string { return []string{local.address(), dead.String(), other.address()} },
	}, slog.New(slog.DiscardHandler))
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error, 1)
	ready := make(chan struct{})
	go func() { done <- proxy.Run(ctx, func() { close(ready) }) }()
	<-ready
	t.Cleanup(func() {
		cancel()
		if err := <-done; err != nil {
			t.Error(err)
		}
	})
	block, _ := pem.Decode(data)
	cert, err := x509.ParseCertificate(block.Bytes)
	if err != nil {
		t.Fatal(err)
	}
	roots := x509.NewCertPool()
	roots.AddCert(cert)
	client := &http.Client{Timeout: 5 * time.Second, Transport: &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots}}} // keeps its connection
	t.Cleanup(client.CloseIdleConnections)
	get := func() string {
		response, err := client.Get("https://" + listen + "/x")
		if err != nil {
			return err.Error()
		}
		defer response.Body.Close()
		text, _ := io.ReadAll(response.Body)
		return string(text)
	}
	await := func(want string) {
		t.Helper()
		for deadline := time.Now().Add(time.Minute); ; {
			got := get()
			if got == want {
				return
			}
			if time.Now().After(deadline) {
				t.Fatalf("got %q, want %q; current %s", got, want, proxy.Current())
			}
			time.Sleep(5 * time.Millisecond)
		}
	}
	await("local")
	here, there := net.Pipe()
	defer there.Close()
	if proxy.Instead(here) {
		t.Error("a client of the server here is sent away while that is well")
	}
	local.ready.Store(false) // it still takes connections
	await("other")
	go func() { proxy.Instead(here) }()
	if got, err := ask(there, roots); got != "other" {
		t.Errorf("a client of the server here, which is not well, got %q, %v", got, err)
	}
	local.ready.Store(true)
	await("local")
	local.Close()
	await("other")
	other.ready.Store(false) // nobody is ready: what there is, is kept
	for range 20 {
		if got := get(); got != "other" && !strings.Contains(got, "EOF") {
			t.Fatalf("got %q", got)
		}
		time.Sleep(10 * time.Millisecond)
	}
}
