package channel_test

import (
	"crypto/tls"
	"crypto/x509"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/atollhq/atoll/fleet/link/channel"
	"github.com/atollhq/atoll/internal/certtest"
	"github.com/atollhq/atoll/internal/checktest"
)

func TestAPortalIsNotTakenForTheHub(t *testing.T) {
	h := startHub(t, nil)
	own := func(notAfter time.Time) []tls.Certificate {
		pair := certtest.Issue(nil, "portal", x509.Certificate{DNSNames: []string{"portal.test"}, NotAfter: notAfter})
		return []tls.Certificate{checktest.Must(tls.X509KeyPair(pair.CertPEM, pair.KeyPEM))}
	}
	trusted := []tls.Certificate{h.serving.now(t, "filter")}
	for name, c := range map[string]struct {
		certificates []tls.Certificate
		status       int
		remedy       string
	}{
		"plain HTTP":             {nil, http.StatusFound, "captive portal"},
		"its own certificate":    {own(time.Time{}), http.StatusFound, "captive portal"},
		"an expired certificate": {own(time.Now().AddDate(-1, 0, 0)), http.StatusFound, "captive portal"},
		"a redirect":             {trusted, http.StatusFound, "captive portal"},
		"a login page":           {trusted, http.StatusOK, "captive portal"},
		"a block page":           {trusted, http.StatusForbidden, "web filter"},
		"status 511":             {trusted, http.StatusNetworkAuthenticationRequired, "captive portal"},
		"no WebSockets":          {trusted, http.StatusUpgradeRequired, "pass WebSockets"},
		"a proxy's password":     {nil, http.StatusProxyAuthRequired, "password"},
	} {
		server := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Location", "http://portal.test/")
			http.Error(w, "<html>Sign in</html>", c.status)
		}))
		if c.certificates != nil {
			server.Listener = tls.NewListener(server.Listener, &tls.Config{Certificates: c.certificates})
		}
		server.Start()
		t.Cleanup(server.Close)
		s := h.site(t, "store-1", "n1", 1, func(cfg *channel.ClientConfig) {
			cfg.URL = "https://" + server.Listener.Addr().String()
			if c.status == http.StatusProxyAuthRequired {
				cfg.Proxy = http.ProxyURL(checktest.Must(url.Parse(server.URL)))
			}
		})
		eventually(t, name, func() bool { return s.Status().Error != "" })
		if got := s.Status(); got.Intercepted == nil || got.Refused != nil || !strings.Contains(got.Remedy, c.remedy) {
			t.Errorf("%s: the status is %+v", name, got)
		}
	}
}
