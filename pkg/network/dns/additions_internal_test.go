package dns

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/coredns/caddy"
	"github.com/coredns/coredns/core/dnsserver"

	"github.com/atollhq/atoll/internal/checktest"
	"github.com/atollhq/atoll/internal/contract/corefile"
)

// node runs a real CoreDNS on loopback, with the stand-in for the cluster that trials use.
type node struct {
	base
	files, state string
	resolver     *net.Resolver
}

func newNode(t *testing.T) *node {
	caddy.Quiet, dnsserver.Quiet = true, true
	return &node{base: base{Listen: netip.MustParseAddr("127.0.0.1"), Domain: "cluster.local"}, files: t.TempDir(), state: t.TempDir()}
}

// start keeps only what is on disk from an earlier start, and returns what the status would show.
func (n *node) start(t *testing.T, configMap map[string]string) string {
	t.Helper()
	wanted, notes := sources(n.files, configMap)
	chosen := choose(wanted, loadLastGood(n.state), n.state, func(p []parsed) error { return n.trial(t.Context(), n.state, p) })
	instance, err := n.startTrial(n.state, chosen.parsed)
	checktest.NoError(t, errors.Join(err, saveLastGood(n.state, chosen.sources)))
	t.Cleanup(func() { stop(instance) })
	n.resolver = resolverOf(instance)
	_, more := n.compose(0, corefile.Directive{}, chosen.parsed)
	return fmt.Sprint(slices.Concat(chosen.problems, notes, more))
}

func (n *node) want(t *testing.T, name, want string) {
	t.Helper()
	got := ""
	if addrs, err := n.resolver.LookupIP(t.Context(), "ip4", name+"."); err == nil {
		got = addrs[0].String()
	}
	if got != want {
		t.Errorf("%s is %q, want %q", name, got, want)
	}
}

// upstream starts a server that gives every name one address.
func upstream(t *testing.T, answer string) string {
	instance, err := start(".:0 {\nbind 127.0.0.1\ntemplate IN A {\nanswer \"{{ .Name }} 5 IN A " + answer + "\"\n}\n}\n")
	checktest.NoError(t, err)
	t.Cleanup(func() { stop(instance) })
	return instance.Servers()[0].LocalAddr().String()
}

func TestPrecedence(t *testing.T) {
	n := newNode(t)
	n.Upstreams = []string{upstream(t, "10.0.0.1")}
	n.Forwarders = []Forwarder{{Zone: "hq.test", Servers: []string{upstream(t, "10.0.0.2")}}}
	n.Hosts = []Host{{IP: "10.0.0.3", Names: []string{"till.test", "scale.test"}}}
	n.start(t, nil)
	n.want(t, "other.test", "10.0.0.1")
	n.want(t, "erp.hq.test", "10.0.0.2")
	n.want(t, "scale.test", "10.0.0.3")

	checktest.NoError(t, os.WriteFile(filepath.Join(n.files, "b.server"), []byte("shop.test {\nbind 10.42.0.1\nforward . "+upstream(t, "10.0.0.4")+"\n}"), 0o600))
	said := n.start(t, map[string]string{
		"a.server":   "shop.test:53 lab.test:53 {\n hosts /etc/coredns/custom/lab.hosts\n}\nzone.test {\n file /etc/coredns/custom/zone.db\n reload\n}",
		"lab.hosts":  "10.0.0.5 a.lab.test a.shop.test",
		"zone.db":    "@ 5 IN SOA ns admin 1 60 60 60 5\n* 5 IN A 10.0.0.8\n",
		"c.override": "forward . " + upstream(t, "10.0.0.6") + "\nhosts {\n 10.0.0.7 scale.test\n}\ncache 5\nrewrite name api.test kubernetes.default.svc.cluster.local",
		"typo.serve": "",
	})
	for name, want := range map[string]string{
		"a.shop.test": "10.0.0.4", "a.lab.test": "10.0.0.5", "other.test": "10.0.0.6", "erp.hq.test": "10.0.0.2", "any.zone.test": "10.0.0.8",
		"scale.test": "10.0.0.7", "till.test": "10.0.0.3", "api.test": probeAddress,
	} {
		n.want(t, name, want)
	}
	for _, note := range []string{"zone shop.test of key a.server", "bind has no effect", "reload has no effect", "typo.serve"} {
		if !strings.Contains(said, note) {
			t.Errorf("%q is not among %s", note, said)
		}
	}
}

func TestABrokenAdditionLeavesItsLastGoodVersion(t *testing.T) {
	for _, row := range []struct{ key, text, why string }{
		{"a.server", "a.test {\n etcd\n}", `line 2: atoll has no CoreDNS plugin "etcd"`},
		{"a.server", "a.test {\n forward\n}", "plugin/forward"},
		{"a.server", "a.test:5353 {\n log\n}", "port 53"},
		{"a.server", ". {\n log\n}", "already defined"},
		{"a.server", "cluster.local {\n log\n}", "would no longer resolve"},
		{"a.server", "a.test {\n hosts /etc/coredns/NodeHosts\n}", "does not exist"},
		{"a.override", "template IN ANY {\n rcode NXDOMAIN\n}", "would no longer resolve"},
		{"a.override", "}\nb.test {\n log", "closes the main server block"},
		{"a.override", "b.test:53 {\n log\n}", "is a zone"},
		{"a.override", "import other", "only in files"},
		{"a.override", "log . {$HOME}", "only in files"},
	} {
		t.Run(row.why, func(t *testing.T) {
			n := newNode(t)
			configMap := map[string]string{"a.server": "a.test {\n hosts {\n 10.0.0.1 x.a.test\n }\n}", "a.override": "hosts {\n 10.0.0.2 y.test\n}"}
			n.start(t, configMap)
			configMap[row.key], configMap["z.server"] = row.text, "z.test {\n hosts {\n 10.0.0.3 x.z.test\n }\n}"
			for range 2 {
				if said := n.start(t, configMap); !strings.Contains(said, row.why) || !strings.Contains(said, "last good version") {
					t.Errorf("the status says %s", said)
				}
				n.want(t, "x.a.test", "10.0.0.1")
				n.want(t, "y.test", "10.0.0.2")
				n.want(t, "x.z.test", "10.0.0.3")
				n.want(t, "kubernetes.default.svc.cluster.local", probeAddress)
			}
		})
	}
}

func TestOnlyClientsGetAnswers(t *testing.T) {
	n := newNode(t)
	n.Clients = []netip.Prefix{netip.MustParsePrefix("127.0.0.0/30"), netip.MustParsePrefix("127.0.0.9/32")}
	n.Hosts = []Host{{IP: "10.0.0.1", Names: []string{"till.test"}}}
	n.start(t, map[string]string{"a.server": "a.test {\n acl {\n allow net *\n }\n hosts {\n 10.0.0.1 x.a.test\n }\n}"})
	conn, err := n.resolver.Dial(t.Context(), "", "")
	checktest.NoError(t, err)
	defer conn.Close()
	for source, want := range map[string]string{"127.0.0.3": "10.0.0.1", "127.0.0.4": "", "127.0.0.8": "", "127.0.0.9": "10.0.0.1"} {
		n.resolver = &net.Resolver{PreferGo: true, Dial: func(ctx context.Context, _, _ string) (net.Conn, error) {
			return (&net.Dialer{LocalAddr: &net.UDPAddr{IP: net.ParseIP(source)}}).DialContext(ctx, "udp", conn.RemoteAddr().String())
		}}
		n.want(t, "till.test", want)
		n.want(t, "x.a.test", want)
	}
}

func TestListedPluginsAreLinked(t *testing.T) {
	for _, name := range corefile.Plugins() {
		if _, err := caddy.DirectiveAction("dns", name); err != nil {
			t.Error(err)
		}
	}
}
