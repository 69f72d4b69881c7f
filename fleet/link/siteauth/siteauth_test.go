package siteauth_test

import (
	"crypto/tls"
	"crypto/x509"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/link/proof"
	"github.com/atollhq/atoll/fleet/link/siteauth"
	"github.com/atollhq/atoll/internal/certtest"
	"github.com/atollhq/atoll/internal/checktest"
)

func TestPostWithoutAClientCertificate(t *testing.T) {
	pair, nonces := certtest.Issue(nil, "store-1", x509.Certificate{}), proof.NewNonces(nil)
	for name, change := range map[string]func(*http.Request){
		"unchanged":    func(*http.Request) {},
		"another body": func(r *http.Request) { r.Body = io.NopCloser(strings.NewReader("[]")) },
		"another path": func(r *http.Request) { r.URL.Path = wire.PathVerdict },
		"a used nonce": func(r *http.Request) { _, _ = siteauth.Poster(r, nonces) },
	} {
		server := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			change(r)
			leaf, err := siteauth.Poster(r, nonces)
			if err != nil {
				w.Header().Set(wire.HeaderNonce, nonces.New())
				w.WriteHeader(http.StatusUnauthorized)
				return
			}
			if body := checktest.Must(io.ReadAll(r.Body)); string(body) != "{}" || leaf.Subject.CommonName != "store-1" {
				t.Errorf("%s: accepted %q from %s", name, body, leaf.Subject)
			}
			w.WriteHeader(http.StatusNoContent)
		}))
		t.Cleanup(server.Close)
		hub := siteauth.Hub{
			URL: server.URL, Trust: server.Client().Transport.(*http.Transport).TLSClientConfig,
			Certificate: checktest.Must(tls.X509KeyPair(pair.CertPEM, pair.KeyPEM)),
		}
		if err := hub.Post(t.Context(), wire.PathVouch, []byte("{}")); (err == nil) != (name == "unchanged") {
			t.Errorf("%s: %v", name, err)
		}
	}
}
