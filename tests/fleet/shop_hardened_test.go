package fleet_test

import (
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"net/netip"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/internal/certtest"
	"github.com/atollhq/atoll/internal/needtest"
	"github.com/atollhq/atoll/tests/lab"
	"github.com/atollhq/atoll/tests/lab/tier"
)

const payIngress = `apiVersion: networking.k8s.io/v1
kind: Ingress
metadata:
  name: pay
  annotations:
    nginx.ingress.kubernetes.io/auth-tls-secret: shop/tills
    nginx.ingress.kubernetes.io/auth-tls-match-cn: CN=till-
spec:
  ingressClassName: atoll
  rules: [{host: pay.test, http: {paths: [{path: /, pathType: Prefix, backend: {service: {name: till, port: {number: 80}}}}]}}]
`

// Selections of ciphers, for openssl.
const (
	strongCiphers = "ECDHE+AESGCM:ECDHE+CHACHA20"
	otherCiphers  = "ALL:eNULL:!ECDHE+AESGCM:!ECDHE+CHACHA20:@SECLEVEL=0"
)

// The shop forms with the profile in each node's own settings. Two nodes then lose that, and get the site's by a push.
func TestShopHardened(t *testing.T) {
	tier.Soak(t, 8*time.Minute)
	needtest.Tools(t, "openssl", "curl", "ss")
	const dropIn = "/etc/atoll/config.yaml.d/profile.yaml"
	o := withOperations(t, shopOptions{plainDisks: true})
	o.beforeStart = func(n *lab.Node) { noError(t, n.WriteFile(dropIn, []byte("profile: hardened\n"), 0o600)) }
	s := openShop(t, o)
	s.awaitProfiles("hardened", "hardened", "hardened")
	s.hubSays("--profile=hardened", "fleet", "site", "show", shopName)
	leader := s.vipHolder() // runs the controller manager and the scheduler
	t.Run("ciphers", func(t *testing.T) { scanCiphers(t, leader) })
	t.Run("CIS", func(t *testing.T) { checkCIS(t, s, leader) })

	checkTills := s.requireClientCertificates()

	for _, n := range s.nodes[1:] {
		began := time.Now()
		noError(t, n.WriteFile(dropIn, []byte("profile: default\n"), 0o600))
		noError(t, n.Restart(t.Context()))
		s.awaitLogged(began, "node is ready", n)
	}
	s.awaitProfiles("hardened", "default", "default")
	s.withoutRefusal("the change of the profile", func() {
		s.work.commit("Harden", map[string]string{"apps/settings/settings.yaml": s.settingsFile(o) + "  profile: hardened\n"})
		s.release = s.work.push()
		s.awaitProfiles("hardened", "hardened", "hardened")
	})
	s.withoutRefusal("the upgrade", func() { s.awaitUpgrade(s.orderUpgrade()) })
	s.awaitProfiles("hardened", "hardened", "hardened")
	checkTills()
	s.awaitTrading(shopName)
	s.awaitVerdict(s.nodes[1], wire.CanTrade, "", "its trade check passes")
	s.wantAllSales()
}

// awaitProfiles waits until each node reports its profile, and requires that the LAN then sees the same.
func (s *shop) awaitProfiles(want ...string) {
	s.t.Helper()
	eventually(s.t, 4*time.Minute, "the nodes' profiles", func() error {
		var nodes corev1.NodeList
		err := s.get(s.nodes[0], "/api/v1/nodes", &nodes)
		var got []string
		for _, n := range nodes.Items {
			got = append(got, n.Annotations["atoll.dev/profile"])
		}
		if !slices.Equal(got, want) {
			return errors.Join(err, fmt.Errorf("got %q, want %q", got, want))
		}
		return nil
	})
	for i, n := range s.nodes {
		open, host := want[i] == "default", n.Address().String()
		for _, port := range []string{":443", ":6443", ":10250"} {
			strong := negotiate(s.t, s.sales.netns, host+port, "-no_tls1_3", "-cipher", strongCiphers)
			other := negotiate(s.t, s.sales.netns, host+port, "-no_tls1_3", "-cipher", otherCiphers)
			if strong == "" || (other != "") != open {
				s.t.Errorf("%s%s with the profile %s negotiates %q and %q", n.Name(), port, want[i], strong, other)
			}
		}
		got := s.curlFromLAN("--insecure", "--connect-to", "::"+host+":", "https://kubernetes:6443/version")
		if !strings.HasSuffix(got, map[bool]string{true: " 200", false: " 401"}[open]) {
			s.t.Errorf("%s with the profile %s answers an anonymous request with %s", n.Name(), want[i], got)
		}
	}
}

// outputIn runs a tool in a network namespace. A refusal shows in the output.
func outputIn(t *testing.T, netns string, limit time.Duration, argv ...string) string {
	ctx, cancel := context.WithTimeout(t.Context(), limit)
	defer cancel()
	out, _ := exec.CommandContext(ctx, "nsenter", append([]string{"--net=" + netns}, argv...)...).CombinedOutput()
	return string(out)
}

// curlFromLAN returns the body, a space and the status.
func (s *shop) curlFromLAN(args ...string) string {
	curl := []string{"curl", "--silent", "--show-error", "--noproxy", "*", "--write-out", " %{http_code}"}
	return outputIn(s.t, s.sales.netns, 20*time.Second, append(curl, args...)...)
}

var negotiated = regexp.MustCompile(`Cipher is ([-\w]+)`)

// negotiate returns the cipher on which openssl and a listener agree, or "". With the server name, port 6443 does not
// pass the connection to another server.
func negotiate(t *testing.T, netns, address string, options ...string) string {
	argv := append([]string{"openssl", "s_client", "-connect", address, "-servername", "kubernetes"}, options...)
	if m := negotiated.FindStringSubmatch(outputIn(t, netns, 10*time.Second, argv...)); m != nil {
		return m[1]
	}
	return ""
}

// tcpListeners returns a node's network namespace and its listening sockets.
func tcpListeners(t *testing.T, n *lab.Node) (netns string, sockets []netip.AddrPort) {
	pid, err := n.FindProcess("atoll-ingress")
	noError(t, err)
	netns = fmt.Sprintf("/proc/%d/ns/net", pid)
	for line := range strings.Lines(outputIn(t, netns, time.Minute, "ss", "--no-header", "--listening", "--tcp", "--numeric")) {
		socket, err := netip.ParseAddrPort(strings.Replace(strings.Fields(line)[3], "*", n.Address().String(), 1))
		noError(t, err)
		sockets = append(sockets, socket)
	}
	return netns, sockets
}

// scanCiphers takes the ports from the kernel, so that it also finds a listener that the profile has forgotten.
func scanCiphers(t *testing.T, n *lab.Node) {
	netns, sockets := tcpListeners(t, n)
	var withTLS12 []uint16
	for _, socket := range sockets {
		if socket.Port() == 53 { // DNS would wait for the rest of what looks like a long query
			continue
		}
		strong := negotiate(t, netns, socket.String(), "-no_tls1_3", "-cipher", strongCiphers)
		t.Logf("%s: TLS 1.2 %q, TLS 1.3 %q", socket, strong, negotiate(t, netns, socket.String(), "-tls1_3"))
		if strong != "" {
			withTLS12 = append(withTLS12, socket.Port())
		}
		if other := negotiate(t, netns, socket.String(), "-no_tls1_3", "-cipher", otherCiphers); other != "" {
			t.Errorf("%s accepts %s", socket, other)
		}
	}
	slices.Sort(withTLS12)
	if want := []uint16{443, 6443, 6444, 10250, 10257, 10259, 10261}; !slices.Equal(withTLS12, want) {
		t.Errorf("the ports with TLS 1.2 are %v, want %v", withTLS12, want)
	}
}

// requireClientCertificates serves the till API under a second host, to tills alone, and then revokes one of them. The
// result repeats the check.
func (s *shop) requireClientCertificates() (check func()) {
	ca := certtest.Issue(nil, "ca", x509.Certificate{IsCA: true, BasicConstraintsValid: true, NotAfter: time.Now().AddDate(1, 0, 0)})
	issue := func(ca *certtest.Pair, name string) *certtest.Pair {
		return certtest.Issue(ca, name, x509.Certificate{})
	}
	stolen, till := issue(ca, "till-2"), issue(ca, "till-1").File(s.t)
	push := func(revoked ...*certtest.Pair) {
		crl := ca.CRL(time.Now().Add(24*time.Hour), revoked...)
		s.writeSecret("apps/till/tills.yaml", "shop", "tills", map[string]string{"ca.crt": string(ca.CertPEM), "ca.crl": string(crl)})
		s.work.commit("The tills' certificates", map[string]string{"apps/till/pay.yaml": payIngress})
		s.release = s.work.push()
	}
	siteCA := write(s.t, strings.TrimSuffix(s.curlFromLAN("http://"+s.vip.String()+"/.well-known/atoll/ca.crt"), " 200"))
	want := func(status string, args ...string) {
		s.t.Helper()
		for _, at := range []netip.Addr{s.vip, s.nodes[0].Address(), s.nodes[1].Address(), s.nodes[2].Address()} {
			eventually(s.t, 2*time.Minute, fmt.Sprintf("%s for %q at %s", status, args, at), func() error {
				got := s.curlFromLAN(append([]string{"-X", "POST", "--cacert", siteCA, "--connect-to", "pay.test::" + at.String() + ":"}, args...)...)
				if !strings.HasSuffix(got, " "+status) || strings.Contains(got, "sold") != (status == "200") {
					return errors.New(got)
				}
				return nil
			})
		}
	}
	const sale = "https://pay.test/sale/0"
	push()
	want("200", sale, "--cert", stolen.File(s.t))
	push(stolen)
	check = func() {
		want("400", sale, "--cert", stolen.File(s.t))
		want("200", sale, "--cert", till)
		want("200", sale, "--cert", till, "--tls-max", "1.2", "--http1.1")
		want("400", sale, "-H", "ssl-client-verify: SUCCESS")
		want("400", sale, "--cert", issue(certtest.NewCA(), "till-1").File(s.t))
		want("403", sale, "--cert", issue(ca, "scale").File(s.t))
		want("308", "http://pay.test/sale/0")
		want("400", "https://"+s.vip.String()+"/sale/0", "-H", "Host: pay.test")
		want("421", "https://other.test/sale/0", "-H", "Host: pay.test", "--insecure", "--connect-to", "::"+s.vip.String()+":")
		s.logf("only valid tills sell at pay.test")
	}
	check()
	return check
}
