package site_test

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	cri "k8s.io/cri-api/pkg/apis/runtime/v1"

	"github.com/atollhq/atoll/pkg/network/netnstest"
	"github.com/atollhq/atoll/pkg/security/pki"
	"github.com/atollhq/atoll/tests/lab"
	"github.com/atollhq/atoll/tests/lab/tier"
)

// privateImage exists only at the mirror, behind the proxy, the private CA and the password.
const privateImage = "private.atoll.test/shop/tool:1"

const siteSettings = `apiVersion: atoll.dev/v1
kind: SiteSettings
metadata: {name: atoll}
spec:
  registries:
    mirrors:
      private.atoll.test: {endpoint: ["https://%[1]s"]}
    configs:
      "%[1]s": {auth: {secretRef: {name: registry}}}
  certificateAuthorities: [%[2]q]
  proxy: {url: "http://%[3]s", secretRef: {name: proxy}}
  routeToPodsFrom: [0.0.0.0/0] # so that it is DNS which refuses the LAN
  dns:
    hosts: [{ip: 192.0.2.1, hostnames: [scale.store.test]}]
    forwarders: [{zone: hq.test, servers: ["%[4]s"]}]
  ntp: {servers: ["%[5]s"]}
`

const toolEverywhere = `apiVersion: apps/v1
kind: DaemonSet
metadata: {name: tool}
spec:
  selector: {matchLabels: {app: tool}}
  template:
    metadata: {labels: {app: tool}}
    spec:
      terminationGracePeriodSeconds: 1
      containers: [{name: main, image: "` + privateImage + `", args: [loop, 1h, id]}]
`

func login(name, password string) string {
	return fmt.Sprintf("apiVersion: v1\nkind: Secret\nmetadata: {name: %s, namespace: kube-system}\nstringData: {username: shop, password: %s}\n", name, password)
}

func corednsCustom(plugin string) string {
	return `apiVersion: v1
kind: ConfigMap
metadata: {name: coredns-custom, namespace: kube-system}
data:
  shop.server: |
    shop.test:53 {
      ` + plugin + ` {
        192.0.2.2 printer.shop.test
      }
    }
`
}

// settledSite is a site whose nodes have no file of their own. The last node is an agent.
type settledSite struct {
	*shop
	hq      *headquarters
	servers []*lab.Node
	agent   *lab.Node
}

func TestSiteSettings(t *testing.T) {
	tier.Full(t, time.Minute)
	const firstPassword, secondPassword = "registry-pass-0815", "registry-pass-0816"
	servers := 1
	if tier.Long() {
		servers = 3
	}
	l := lab.New(t, lab.Options{Binary: os.Getenv(envBinary), Nodes: servers + 1, Servers: servers, Images: []string{}})
	all := l.Site(1).Nodes()
	s := settledSite{&shop{lab: l, site: l.Site(1)}, newHeadquarters(t, l, firstPassword), all[:servers], all[servers]}
	n1, agent, hq := all[0], s.agent, s.hq
	// The proxy admits port 5000 alone, as one at headquarters cannot reach a shop's addresses.
	must(t, n1.Configure(func(c *lab.Config) { c.Env = []string{"HTTPS_PROXY=http://shop:" + proxyPassword + "@" + hq.proxy} }))
	s.start(t, s.servers...)
	hq.push(t, archives(t)[1], "shop/tool")
	ntp, ntpRequests := hq.serveNTP(t, "")
	dns := hq.serveDNS(t, "192.0.2.3")
	s.awaitReady(t, 120*time.Second, s.servers...)
	began := time.Now()

	steps := []struct {
		name string
		soak bool
		do   func(t *testing.T)
	}{
		{"settings wait for their Secrets", false, func(t *testing.T) {
			apply(t, n1, fmt.Sprintf(siteSettings, hq.registry, hq.ca, hq.proxy, dns, ntp), corednsCustom("hosts"))
			s.wantObject(t, "Secret kube-system/registry does not exist")
			apply(t, n1, login("registry", firstPassword), login("proxy", proxyPassword))
			s.wantObject(t, "accepted")
		}},
		{"a blank agent pulls a private image at its first attempt", false, func(t *testing.T) {
			s.wantPull(t, s.servers...)
			apply(t, n1, toolEverywhere)
			s.start(t, agent)
			awaitPods(t, 120*time.Second, n1, "tool", len(all), all...)
			s.wantNoFailedPull(t)
			kubeconfig := pki.PathsIn("/var/lib/atoll").AgentKubeconfig
			for _, what := range []string{"secret/registry", "secrets"} {
				if out := try(t, agent, "atoll", "kubectl", "--kubeconfig", kubeconfig, "-n", "kube-system", "get", what); !strings.Contains(out, "Forbidden") {
					t.Errorf("the agent asks for %s: %s", what, out)
				}
			}
		}},
		{"pods get the DNS additions and the LAN does not", false, func(t *testing.T) {
			s.wantNames(t, n1, agent)
			s.wantLANRefused(t, agent)
		}},
		{"the site's own traffic bypasses the proxy", false, func(t *testing.T) {
			if out := on(t, n1, "atoll", "kubectl", "logs", s.podOn(t, n1, agent)); out == "" {
				t.Error("the pod has no log")
			}
			if log := hq.read(t, "proxy.log"); !strings.Contains(log, "CONNECT "+hq.registry) || strings.Contains(log, ":10250") || strings.Contains(log, ":6443") {
				t.Errorf("the proxy has seen:\n%s", log)
			}
		}},
		{"changes apply without a restart, and files win", false, func(t *testing.T) {
			state := func() string {
				return fmt.Sprint(processesOf(t, all), on(t, n1, "atoll", "kubectl", "get", "pods", "-o", "jsonpath={..containerID}"))
			}
			before := state()
			hq.setPassword(t, secondPassword)
			if err := pull(t.Context(), agent); err == nil || !strings.Contains(err.Error(), "401") {
				t.Fatalf("a pull with the old password: %v", err)
			}
			apply(t, n1, login("registry", secondPassword))
			must(t, agent.WriteFile("/etc/atoll/dns/own.override", []byte("forward erp.hq.test "+hq.serveDNS(t, "192.0.2.4")), 0o600))
			s.wantPull(t, all...)
			s.wantName(t, n1, agent, "erp.hq.test", "192.0.2.4")
			if after := state(); after != before {
				t.Errorf("processes and containers were %s and are %s", before, after)
			}
		}},
		{"bad values are refused and the last good ones stay", false, func(t *testing.T) {
			for _, patch := range []string{`{"proxy":{"url":"http://u:p@proxy"}}`, `{"dns":{"hosts":[{"ip":"1.2.3","hostnames":["a"]}]}}`} {
				if out := s.patch(t, patch); !strings.Contains(out, "is invalid") {
					t.Errorf("%s: %s", patch, out)
				}
			}
			s.patch(t, `{"certificateAuthorities":["-----BEGIN CERTIFICATE-----"],"dns":null}`)
			s.wantObject(t, "spec.certificateAuthorities.0: is not a complete PEM certificate")
			wantStatus(t, 30*time.Second, agent, "the SiteSettings are refused")
			apply(t, n1, corednsCustom("etcd"))
			wantStatus(t, 30*time.Second, agent, `no CoreDNS plugin "etcd"`)
			s.wantPull(t, agent)
			s.wantNames(t, n1, agent)
		}},
		{"every node asks the site's NTP server, and seldom", false, func(t *testing.T) {
			s.wantNTP(t, ntp, all...)
			if most := int64(len(all)) * int64(1+time.Since(began)/(64*time.Second)); ntpRequests.Load() > most {
				t.Errorf("%d requests in %s", ntpRequests.Load(), time.Since(began))
			}
		}},
		{"credentials are in no log, command line or status", false, func(t *testing.T) {
			seen := on(t, n1, "atoll", "kubectl", "get", "sitesettings,events", "-A", "-o", "yaml")
			for _, n := range all {
				log, err := n.Logs()
				must(t, err)
				seen += log + try(t, n, "atoll", "status", "-o", "json") +
					try(t, n, "sh", "-c", "cat /var/lib/atoll/agent/containerd/containerd.log /proc/[0-9]*/cmdline")
			}
			if strings.Contains(seen, "-pass-") || !strings.Contains(seen, "containerd\x00--config") {
				t.Errorf("a password has leaked, or the command lines were not read")
			}
		}},
		{"a blank replacement gets the last good settings", true, func(t *testing.T) {
			n3 := all[2]
			must(t, n3.Blank(within(t, 60*time.Second, "a new disk")))
			s.start(t, n3)
			s.awaitReady(t, 180*time.Second, n3)
			s.wantName(t, n1, n3, "scale.store.test", "192.0.2.1")
			s.wantNoFailedPull(t)
			eventually(t, 60*time.Second, "metrics past the proxy", func(ctx context.Context) error {
				_, err := n1.Exec(ctx, "atoll", "kubectl", "--server", lab.OwnServer, "--tls-server-name", "kubernetes", "top", "node", agent.Hostname())
				return err
			})
		}},
		{"an agent reboots with no server", false, func(t *testing.T) {
			must(t, l.Kill(within(t, 60*time.Second, "the power cut"), all...))
			s.start(t, agent)
			s.wantPull(t, agent)
			s.wantNTP(t, ntp, agent)
		}},
		{"a server reboots without quorum", true, func(t *testing.T) {
			n2 := all[1]
			s.start(t, n2)
			s.wantPull(t, n2)
			s.wantNames(t, n2, n2)
			s.wantNTP(t, ntp, n2)
		}},
		{"an NTP server that denies is asked once", true, func(t *testing.T) {
			s.start(t, n1)
			denying, requests := hq.serveNTP(t, "DENY")
			eventually(t, 120*time.Second, "quorum", func(context.Context) error {
				if out := s.patch(t, fmt.Sprintf(`{"certificateAuthorities":[%q],"ntp":{"servers":[%q]}}`, hq.ca, denying)); !strings.Contains(out, "patched") {
					return errors.New(out)
				}
				return nil
			})
			for _, n := range []*lab.Node{n1, all[1], agent} {
				wantStatus(t, 90*time.Second, n, `Kiss-o'-Death "DENY"`)
			}
			sleep(t, 20*time.Second) // longer than the first retry of a silent server
			if requests.Load() != 3 {
				t.Errorf("three nodes have sent %d requests", requests.Load())
			}
		}},
	}
	for _, step := range steps {
		if (!step.soak || servers > 1) && !t.Run(step.name, step.do) {
			return
		}
	}
}

func (s settledSite) patch(t *testing.T, spec string) string {
	return try(t, s.servers[0], "atoll", "kubectl", "patch", "sitesettings", "atoll", "--type=merge", "-p", `{"spec":`+spec+`}`)
}

func (s settledSite) wantObject(t *testing.T, text string) {
	t.Helper()
	eventually(t, 60*time.Second, "the SiteSettings saying "+text, func(context.Context) error {
		if out := try(t, s.servers[0], "atoll", "kubectl", "get", "sitesettings"); !strings.Contains(out, text) {
			return errors.New(out)
		}
		return nil
	})
}

// pull asks containerd as the kubelet does, so it works without the API. It logs in even if the image is there.
func pull(ctx context.Context, n *lab.Node) error {
	state, err := n.Status(ctx)
	if err != nil {
		return err
	}
	conn, err := grpc.NewClient(fmt.Sprintf("unix:///proc/%d/root/run/atoll/containerd/containerd.sock", state.PID),
		grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		return err
	}
	defer conn.Close()
	_, err = cri.NewImageServiceClient(conn).PullImage(ctx, &cri.PullImageRequest{Image: &cri.ImageSpec{Image: privateImage}})
	return err
}

func (s settledSite) wantPull(t *testing.T, nodes ...*lab.Node) {
	t.Helper()
	for _, n := range nodes {
		eventually(t, 60*time.Second, "a pull on "+n.Name(), func(ctx context.Context) error { return pull(ctx, n) })
	}
}

func (s settledSite) wantNoFailedPull(t *testing.T) {
	t.Helper()
	events := on(t, s.servers[0], "atoll", "kubectl", "get", "events")
	if !strings.Contains(events, "Successfully pulled") || strings.Contains(events, "Failed to pull") {
		t.Errorf("the events:\n%s", events)
	}
}

func (s settledSite) podOn(t *testing.T, api, n *lab.Node) string {
	return try(t, api, "atoll", "kubectl", "get", "pods", "--field-selector=spec.nodeName="+n.Hostname(), "-o", "jsonpath={.items[0].metadata.name}")
}

// wantName resolves a name in the pod on n.
func (s settledSite) wantName(t *testing.T, api, n *lab.Node, name, address string) {
	t.Helper()
	eventually(t, 90*time.Second, name+" on "+n.Name(), func(context.Context) error {
		if out := try(t, api, "atoll", "kubectl", "exec", s.podOn(t, api, n), "--", "tool", "dns", name+"."); strings.TrimSpace(out) != address {
			return errors.New(out)
		}
		return nil
	})
}

func (s settledSite) wantNames(t *testing.T, api, n *lab.Node) {
	t.Helper()
	s.wantName(t, api, n, "scale.store.test", "192.0.2.1")
	s.wantName(t, api, n, "printer.shop.test", "192.0.2.2")
	s.wantName(t, api, n, "mail.hq.test", "192.0.2.3")
	s.wantName(t, api, n, "kubernetes.default.svc.cluster.local", "10.43.0.1")
}

// wantLANRefused asks from the router, at the node's address and, with a route, at the address that pods use.
func (s settledSite) wantLANRefused(t *testing.T, n *lab.Node) {
	t.Helper()
	router, err := s.site.RouterPID()
	must(t, err)
	cidr := on(t, s.servers[0], "atoll", "kubectl", "get", "node", n.Hostname(), "-o", "jsonpath={.spec.podCIDR}")
	gateway := netip.MustParsePrefix(cidr).Addr().Next()
	must(t, inNetworkOf(t, router, "ip", "route", "add", cidr, "via", n.Address().String()).Run())
	for server, want := range map[netip.Addr]string{n.Address(): "connection refused", gateway: "server misbehaving"} {
		resolver := net.Resolver{PreferGo: true, Dial: func(_ context.Context, network, _ string) (net.Conn, error) {
			return netnstest.Open(netnstest.Of(router), net.Dial, network, server.String()+":53")
		}}
		for _, name := range []string{"scale.store.test.", "printer.shop.test."} {
			addrs, err := resolver.LookupHost(t.Context(), name)
			// The kernel limits the rate of ICMP errors, so a closed UDP port can also look like a timeout.
			silent := err != nil && server == n.Address() && strings.Contains(err.Error(), "i/o timeout")
			if err == nil || (!silent && !strings.Contains(err.Error(), want)) {
				t.Errorf("the LAN asks %s for %s: %v, %v", server, name, addrs, err)
			}
		}
	}
}

func (s settledSite) wantNTP(t *testing.T, server string, nodes ...*lab.Node) {
	t.Helper()
	for _, n := range nodes {
		eventually(t, 60*time.Second, "the clock of "+n.Name(), func(ctx context.Context) error {
			r, err := report(ctx, n)
			if err == nil && (r.Clock == nil || !slices.Contains(r.Clock.Agree, "ntp "+server)) {
				err = fmt.Errorf("%+v", r.Clock)
			}
			return err
		})
	}
}
