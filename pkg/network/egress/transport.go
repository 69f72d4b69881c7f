package egress

import (
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"net/http"
	"net/url"
	"sync"

	"github.com/atollhq/atoll/internal/pathmtu"
)

// Transport is an http.RoundTripper that follows a changing Policy.
type Transport struct {
	Policy func() Policy
	// Base supplies everything but the proxy and the dialer; nil is http.DefaultTransport. If it has root CAs, those
	// stay the only ones: a CA file on the node wins over the site's CAs.
	Base *http.Transport

	mu    sync.Mutex
	cas   string // that inner trusts
	inner *http.Transport
}

// RoundTrip implements http.RoundTripper.
func (t *Transport) RoundTrip(r *http.Request) (*http.Response, error) {
	return t.current().RoundTrip(r)
}

func (t *Transport) current() *http.Transport {
	cas := t.Policy().Route.CAs
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.inner != nil && t.cas == cas {
		return t.inner
	}
	if t.inner != nil {
		t.inner.CloseIdleConnections()
	}
	t.cas, t.inner = cas, cmp.Or(t.Base, http.DefaultTransport.(*http.Transport)).Clone()
	t.inner.DialContext = pathmtu.Tunnel.Dial // or an MTU black hole would stop backups
	t.inner.Proxy = func(r *http.Request) (*url.URL, error) { return t.Policy().Proxy(r) }
	if own := t.inner.TLSClientConfig; cas != "" && (own == nil || own.RootCAs == nil) {
		roots, err := x509.SystemCertPool()
		if err != nil {
			roots = x509.NewCertPool() // a host without CAs of its own
		}
		roots.AppendCertsFromPEM([]byte(cas))
		t.inner.TLSClientConfig = &tls.Config{RootCAs: roots, MinVersion: tls.VersionTLS12}
	}
	return t.inner
}
