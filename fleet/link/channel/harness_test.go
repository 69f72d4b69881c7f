package channel_test

import (
	"context"
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"io"
	"log/slog"
	"math/big"
	"net"
	"net/http"
	"net/http/httptest"
	"net/url"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/link/channel"
	"github.com/atollhq/atoll/fleet/link/proof"
)

var quiet = slog.New(slog.DiscardHandler)

// authority signs certificates for a test.
type authority struct {
	cert *x509.Certificate
	key  crypto.Signer
}

func newKey(t testing.TB) *ecdsa.PrivateKey {
	t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	return key
}

func newAuthority(t testing.TB) authority {
	t.Helper()
	key := newKey(t)
	template := &x509.Certificate{SerialNumber: big.NewInt(1), Subject: pkix.Name{CommonName: "test"}, NotAfter: time.Now().Add(time.Hour),
		IsCA: true, BasicConstraintsValid: true, KeyUsage: x509.KeyUsageCertSign}
	der, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	if err != nil {
		t.Fatal(err)
	}
	cert, err := x509.ParseCertificate(der)
	if err != nil {
		t.Fatal(err)
	}
	return authority{cert, key}
}

func (a authority) issue(t testing.TB, name string, from, to time.Time) tls.Certificate {
	t.Helper()
	key := newKey(t)
	template := &x509.Certificate{SerialNumber: big.NewInt(2), Subject: pkix.Name{CommonName: name}, NotBefore: from, NotAfter: to,
		DNSNames: []string{"localhost"}, IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)}}
	der, err := x509.CreateCertificate(rand.Reader, template, a.cert, key.Public(), a.key)
	if err != nil {
		t.Fatal(err)
	}
	return tls.Certificate{Certificate: [][]byte{der}, PrivateKey: key}
}

func (a authority) now(t testing.TB, name string) tls.Certificate {
	return a.issue(t, name, time.Now().Add(-time.Hour), time.Now().Add(time.Hour))
}

func (a authority) pem() []byte {
	return pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: a.cert.Raw})
}

// hub is the hub's end over real TLS on loopback.
type hub struct {
	*channel.Listener
	url          string
	serving, ids authority
	changes      chan string

	mu      sync.Mutex
	handler http.Handler
}

func startHub(t testing.TB, change func(*channel.ListenerConfig)) *hub {
	t.Helper()
	h := &hub{serving: newAuthority(t), ids: newAuthority(t), changes: make(chan string, 1000), handler: http.NotFoundHandler()}
	cfg := channel.ListenerConfig{
		Authenticate: func(_ *http.Request, leaf *x509.Certificate, _ wire.Hello) (string, error) {
			if err := leaf.CheckSignatureFrom(h.ids.cert); err != nil {
				return "", errors.New("a certificate of somebody else")
			}
			return leaf.Subject.CommonName, nil
		},
		Handler: func(site string, _ wire.Hello) http.Handler {
			return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				h.mu.Lock()
				handler := h.handler
				h.mu.Unlock()
				r.Header.Set("Test-Site", site)
				handler.ServeHTTP(w, r)
			})
		},
		Changed: func(site string, online bool, hello wire.Hello) {
			word := "-"
			if online {
				word = "+"
			}
			h.changes <- word + site + "/" + hello.Node
		},
		Log: quiet,
	}
	if change != nil {
		change(&cfg)
	}
	h.Listener = channel.NewListener(cfg)
	mux := http.NewServeMux()
	mux.Handle(wire.PathChannel, h.Listener)
	server := httptest.NewUnstartedServer(mux)
	server.TLS = &tls.Config{Certificates: []tls.Certificate{h.serving.now(t, "hub")}, ClientAuth: tls.RequestClientCert, MinVersion: tls.VersionTLS13}
	server.Config.ErrorLog = slog.NewLogLogger(slog.DiscardHandler, slog.LevelDebug)
	server.StartTLS()
	h.url = server.URL
	t.Cleanup(func() { server.Close(); h.Stop() })
	return h
}

func (h *hub) handle(f http.HandlerFunc) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.handler = f
}

func (h *hub) expect(t testing.TB, want string) {
	t.Helper()
	select {
	case got := <-h.changes:
		if got != want {
			t.Fatalf("got the change %s, want %s", got, want)
		}
	case <-time.After(30 * time.Second):
		t.Fatalf("no change %s", want)
	}
}

// site is the other end.
type site struct {
	*channel.Client
	http  *http.Client
	pokes chan string
}

func (h *hub) site(t testing.TB, name, node string, epoch uint64, change func(*channel.ClientConfig)) *site {
	t.Helper()
	s := &site{pokes: make(chan string, 100)}
	var certificate atomic.Value
	certificate.Store(h.ids.now(t, name))
	cfg := channel.ClientConfig{
		URL: h.url, Log: quiet, Proxy: func(*http.Request) (*url.URL, error) { return nil, nil },
		Hello: func() wire.Hello { return wire.Hello{Site: name, Node: node, Epoch: epoch} },
		Handler: http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
			body, _ := io.ReadAll(r.Body)
			s.pokes <- string(body)
		}),
	}
	cfg.Identity = func() (channel.Identity, error) {
		trust, err := proof.Trust(cfg.URL, h.serving.pem())
		return channel.Identity{Certificate: certificate.Load().(tls.Certificate), TLS: trust}, err
	}
	if change != nil {
		change(&cfg)
	}
	s.Client = channel.NewClient(cfg)
	s.http = &http.Client{Transport: s.Client, Timeout: 30 * time.Second}
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error, 1)
	go func() { done <- s.Run(ctx, func() {}) }()
	t.Cleanup(func() {
		cancel()
		select {
		case err := <-done:
			if err != nil {
				t.Errorf("client: %v", err)
			}
		case <-time.After(30 * time.Second):
			t.Error("the client does not stop")
		}
	})
	return s
}

// eventually waits for a condition of the other end.
func eventually(t testing.TB, what string, ok func() bool) {
	t.Helper()
	for end := time.Now().Add(30 * time.Second); time.Now().Before(end); {
		if ok() {
			return
		}
		<-time.After(5 * time.Millisecond)
	}
	t.Fatalf("never: %s", what)
}

func (s *site) online(t testing.TB) {
	t.Helper()
	eventually(t, "online", func() bool { return s.Status().Online })
}
