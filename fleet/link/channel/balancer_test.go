package channel_test

import (
	"crypto/tls"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/link/channel"
)

// impatient fails a read after a second of silence, like nginx's proxy_read_timeout.
type impatient struct{ conn net.Conn }

func (i impatient) Read(p []byte) (int, error) {
	if err := i.conn.SetReadDeadline(time.Now().Add(time.Second)); err != nil {
		return 0, err
	}
	return i.conn.Read(p)
}

func TestClosedIdleConnectionsShortenThePings(t *testing.T) {
	h := startHub(t, nil)
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	dial := func() (net.Conn, error) { return net.Dial("tcp", strings.TrimPrefix(h.url, "https://")) }
	address := relay(t, l, dial, func(r io.Reader) io.Reader { return impatient{r.(net.Conn)} })
	s := h.site(t, "store-1", "n1", 1, func(c *channel.ClientConfig) { c.URL = "https://" + address })
	s.Obey(wire.Welcome{KeepaliveMin: 1})
	eventually(t, "pings within the timeout", func() bool { return s.Status().Keepalive < time.Second })
}

func TestMisconfiguredBalancerGetsARemedy(t *testing.T) {
	h := startHub(t, nil)
	for remedy, front := range map[string]struct {
		version uint16
		status  int
	}{
		"enable TLS 1.3":      {tls.VersionTLS12, http.StatusOK},
		"proxy_ssl_protocols": {tls.VersionTLS13, http.StatusBadGateway},
		"pass WebSockets":     {tls.VersionTLS13, http.StatusUpgradeRequired},
	} {
		server := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			w.WriteHeader(front.status)
		}))
		server.TLS = &tls.Config{Certificates: []tls.Certificate{h.serving.now(t, "balancer")}, MaxVersion: front.version}
		server.StartTLS()
		t.Cleanup(server.Close)
		s := h.site(t, "store-1", "n1", 1, func(c *channel.ClientConfig) { c.URL = server.URL })
		eventually(t, remedy, func() bool { return strings.Contains(s.Status().Remedy, remedy) })
		if got := s.Status(); (got.Refused != nil) != (front.version == tls.VersionTLS12) {
			t.Errorf("%s: the status is %+v", remedy, got)
		}
	}
}
