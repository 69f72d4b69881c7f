package agent_test

import (
	"crypto/tls"
	"crypto/x509"
	"net"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"

	"github.com/atollhq/atoll/internal/certtest"
	"github.com/atollhq/atoll/internal/checktest"
	"github.com/atollhq/atoll/internal/remedy"
)

// A site that has missed a rekey of the hub never connects again by itself, so its status must say why.
func TestUnknownCAOfTheHubIsATrouble(t *testing.T) {
	s := openShop(t, 1)
	s.eventually("online", s.online)
	s.hub.Stop()
	pair := certtest.Issue(certtest.NewCA(), "hub", x509.Certificate{IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)}})
	rekeyed := &httptest.Server{
		Listener: checktest.Must(net.Listen("tcp", strings.TrimPrefix(s.hub.URL, "https://"))),
		Config:   &http.Server{Handler: http.NotFoundHandler()}, //nolint:gosec // a test server
		TLS:      &tls.Config{Certificates: []tls.Certificate{checktest.Must(tls.X509KeyPair(pair.CertPEM, pair.KeyPEM))}, MinVersion: tls.VersionTLS13},
	}
	rekeyed.StartTLS()
	defer rekeyed.Close()
	s.eventually("the status names the CA", func() bool {
		s.boxes[0].Retry()
		return slices.ContainsFunc(s.boxes[0].Troubles(), func(err error) bool { return strings.Contains(remedy.Of(err), "replaced its keys") })
	})
}
