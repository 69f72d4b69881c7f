package fleet_test

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httputil"
	"net/netip"
	"net/url"
	"os/exec"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/internal/certtest"
	"github.com/atollhq/atoll/internal/checktest"
	"github.com/atollhq/atoll/pkg/network/netnstest"
	"github.com/atollhq/atoll/tests/lab"
	"github.com/atollhq/atoll/tests/lab/tier"
)

const (
	// Routes carry the MTU, because the length that a filter sees is that of several offloaded segments.
	blackHoleScript = `ip rule add iif lan to $HUB table 100; ip rule add iif wan0 table 101
nft 'add table ip hole; add chain ip hole out { type filter hook output priority 0; }'
nft 'add rule ip hole out icmp type destination-unreachable drop'`
	mtuScript = `ip route replace default dev wan0 mtu lock %[1]d table 100
ip route replace default dev lan mtu lock %[1]d table 101`
	interceptScript = `nft 'add table ip box; add chain ip box pre { type nat hook prerouting priority -100; }'
nft 'add chain ip box through { type filter hook forward priority 0; }'
nft add rule ip box pre ip daddr $HUB tcp dport 443 redirect to :%d
nft add rule ip box through ip daddr $HUB tcp dport 443 reject with tcp reset`
)

// obstructedShop has a router that interferes with the uplink.
type obstructedShop struct{ meteredShop }

// TestShopBehindMiddleboxes opens a shop behind an MTU black hole, and then puts a captive portal and a TLS-inspecting
// proxy on its uplink.
func TestShopBehindMiddleboxes(t *testing.T) {
	tier.Soak(t, 14*time.Minute)
	s := &obstructedShop{meteredShop{tool: toolBinary(t)}}
	openShop(t, shopOptions{plainDisks: true, deploy: func(opening *shop, database string) {
		s.shop = opening
		s.receiveTelemetry()
		s.onRouter(blackHoleScript + "\n" + fmt.Sprintf(mtuScript, 1400))
		s.pushShop(database, shopOptions{})
		s.work.commit("Telemetry", map[string]string{
			"apps/settings/settings.yaml": s.settingsFile(shopOptions{}) + "  telemetry: {intervalSeconds: 5}\n",
		})
		s.commitTool("journal", 0)
		s.release = s.work.push()
	}})
	phase := func(name string, run func()) {
		t.Run(name, func(inner *testing.T) {
			s.t, s.hub.t = inner, inner
			defer func() { s.t, s.hub.t = t, t }()
			run()
		})
	}
	phase("an MTU black hole", s.crossBlackHole)
	phase("a captive portal", s.waitBehindPortal)
	phase("a TLS-inspecting proxy", s.trustInspectingProxy)
}

func (s *obstructedShop) hubIP() netip.Addr { return netip.MustParseAddrPort(s.hub.address).Addr() }

func (s *obstructedShop) router() string { return netnstest.Of(checktest.Must(s.site.RouterPID())) }

func (s *obstructedShop) onRouter(script string) {
	s.t.Helper()
	out, err := exec.Command("nsenter", "--net="+s.router(), "sh", "-ec", "HUB="+s.hubIP().String()+"\n"+script).CombinedOutput()
	if err != nil {
		s.t.Fatalf("%s: %v\n%s", script, err, out)
	}
}

// intercept has the router answer for the hub, until the phase ends or stop is called.
func (s *obstructedShop) intercept(pair *certtest.Pair, handler http.Handler) (stop func()) {
	listener, err := netnstest.Open(s.router(), net.Listen, "tcp", ":0")
	noError(s.t, err)
	config := &tls.Config{Certificates: []tls.Certificate{checktest.Must(tls.X509KeyPair(pair.CertPEM, pair.KeyPEM))}}
	server := &http.Server{Handler: handler, ReadHeaderTimeout: time.Minute, ErrorLog: log.New(io.Discard, "", 0)}
	go func() { _ = server.Serve(tls.NewListener(listener, config)) }()
	s.onRouter(fmt.Sprintf(interceptScript, listener.Addr().(*net.TCPAddr).Port))
	stop = func() {
		s.onRouter("nft 'add table ip box; delete table ip box'")
		_ = server.Close()
	}
	s.t.Cleanup(stop)
	return stop
}

// awaitStatus returns a server whose status has all the texts.
func (s *obstructedShop) awaitStatus(texts ...string) (found *lab.Node) {
	s.t.Helper()
	eventually(s.t, 4*time.Minute, fmt.Sprintf("a status with %q", texts), func() (all error) {
		for _, found = range s.nodes {
			out, err := onNode(s.t, found, "sh", "-c", "atoll status || true")
			if mentions(out, texts...) {
				s.logf("atoll status on %s:\n%s", found.Name(), out)
				return nil
			}
			all = errors.Join(all, err, errors.New(out))
		}
		return all
	})
	return found
}

func (s *obstructedShop) awaitStatusWithout(pattern string) {
	s.t.Helper()
	for _, n := range s.nodes {
		eventually(s.t, 5*time.Minute, "a status without "+pattern, func() error {
			_, err := onNode(s.t, n, "sh", "-c", "atoll status >/tmp/status; grep -q 'can trade' /tmp/status && ! grep -E '"+pattern+"' /tmp/status")
			return err
		})
	}
}

func (s *obstructedShop) wantDiagnosis(n *lab.Node, text string) {
	s.t.Helper()
	out, err := onNode(s.t, n, "sh", "-c", "atoll diagnose --to /tmp/diagnosis 2>&1; rm -f /tmp/diagnosis")
	s.logf("atoll diagnose on %s: %v\n%s", n.Name(), err, out)
	wantText(s.t, out, text)
}

func (s *obstructedShop) pushImage(name string) {
	s.commitTool(name, 1<<20)
	s.release = s.work.push()
}

// wantNothingLost checks both directions: the last release and its image arrive, and so do reports, logs and a backup.
func (s *obstructedShop) wantNothingLost(began time.Time) {
	s.t.Helper()
	called := time.Now()
	s.awaitTrading(shopName)
	s.logf("the release was active after %s", time.Since(called).Round(time.Second))
	s.awaitHubVerdict(wire.CanTrade, "", "")
	written := strings.Split(s.hub.atoll(s.throughHub("logs", "journal")...), "\n")
	eventually(s.t, 3*time.Minute, "every log line", func() error {
		got := s.shippedLogs()
		written = slices.DeleteFunc(written, func(line string) bool { return slices.Contains(got, line) })
		if len(written) > 0 {
			return fmt.Errorf("%d are missing, such as %q", len(written), written[0])
		}
		return nil
	})
	s.awaitScript(s.nodes[0], "atoll backup now")
	s.wantAllSales()
	refused, all := len(s.sales.refused(began)), len(s.sales.since(began))
	s.logf("%d sales, %d refused or late", all, refused)
	if refused*20 > all {
		s.t.Errorf("no sales for %v", s.sales.outages(began))
	}
}

func (s *obstructedShop) crossBlackHole() {
	began := time.Now()
	defer s.onRouter(fmt.Sprintf(mtuScript, 1500))
	s.wantDiagnosis(s.awaitStatus("MTU black hole", "1200 bytes", "MSS clamping"), "MTU black hole")

	s.onRouter(fmt.Sprintf(mtuScript, 1000)) // under the open connection
	s.pushImage("narrow")
	s.wantNothingLost(began)
	s.awaitStatus("MTU black hole", "536 bytes")

	s.onRouter(`nft 'add chain ip hole clamp { type filter hook forward priority 0; }'
nft 'add rule ip hole clamp tcp flags syn tcp option maxseg size set 960'`)
	s.awaitStatusWithout("black hole")
}

func (s *obstructedShop) waitBehindPortal() {
	began := time.Now()
	certificate := certtest.Issue(nil, "portal", x509.Certificate{DNSNames: []string{"portal.test"}})
	signIn := s.intercept(certificate, http.RedirectHandler("https://portal.test/", http.StatusFound))
	s.pushImage("portal")
	leader := s.awaitStatus("something other than the hub answers", "captive portal", "can trade")
	s.wantDiagnosis(s.awaitStatus("not connected to the hub", "on "+leader.Hostname()), "captive portal")
	signIn()
	s.wantNothingLost(began)
	s.awaitStatusWithout("portal, |portal or|not connected")
}

func (s *obstructedShop) trustInspectingProxy() {
	began, router := time.Now(), s.router()
	proxy := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "https", Host: s.hub.address})
	proxy.Transport = &http.Transport{
		TLSClientConfig: &tls.Config{RootCAs: pool(s.t, s.hub.caFile())}, DisableKeepAlives: true,
		DialContext: func(_ context.Context, network, address string) (net.Conn, error) {
			return netnstest.Open(router, net.Dial, network, address)
		},
	}
	var webSockets atomic.Bool
	ca := certtest.Issue(nil, "Mall Firewall", x509.Certificate{
		IsCA: true, BasicConstraintsValid: true,
		NotBefore: began.Add(-time.Hour), NotAfter: began.AddDate(5, 0, 0), // the status reports a CA that expires soon
	})
	certificate := certtest.Issue(ca, "hub", x509.Certificate{IPAddresses: []net.IP{s.hubIP().AsSlice()}})
	s.intercept(certificate, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if !webSockets.Load() {
			r.Header.Del("Upgrade")
		}
		proxy.ServeHTTP(w, r)
	}))
	s.pushImage("inspected")
	s.awaitStatus("Mall Firewall", "add its CA to --hub-ca-file", "can trade")
	for _, n := range s.nodes {
		const file = "/etc/atoll/hub-ca.crt"
		noError(s.t, n.WriteFile(file, append(checktest.Must(n.ReadFile(file)), ca.CertPEM...), 0o600))
		noError(s.t, n.Restart(s.t.Context()))
		s.awaitWhole()
	}
	s.awaitStatus("WebSockets do not reach the hub", "proxy")
	webSockets.Store(true)
	s.wantNothingLost(began)
	s.awaitStatusWithout("Firewall|WebSockets|not connected")

	// A site without a quorum has no channel, and the proxy drops the client certificate of the survivor's report.
	s.kill(s.nodes[1:]...)
	eventually(s.t, 3*time.Minute, "the survivor's verdict", func() error {
		verdict, err := s.hubVerdict()
		if verdict.Cause != wire.CauseNoQuorum {
			return errors.Join(err, errors.New(verdict.Line(time.Now())))
		}
		s.logf("the hub says: %s", verdict.Line(time.Now()))
		return nil
	})
}
