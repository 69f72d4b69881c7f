package dns

import (
	"net"
	"net/netip"
	"testing"
	"time"

	"github.com/miekg/dns"

	"github.com/atollhq/atoll/internal/checktest"
)

// searchingNode has a search domain, and names of the site from each kind of source.
func searchingNode(t *testing.T, outside string) *node {
	n := newNode(t)
	n.Upstreams, n.Search = []string{outside}, []string{"lan.test", "block.test"}
	n.Ranges = []netip.Prefix{netip.MustParsePrefix("100.64.0.0/16")}
	n.Hosts = []Host{{IP: "10.0.0.3", Names: []string{"till.shop.test", "scale", "both.test", "both.test.lan.test"}}}
	n.Forwarders = []Forwarder{{Zone: "office.test", Servers: []string{outside}}, {Zone: "pos", Servers: []string{outside}}}
	n.start(t, map[string]string{
		"a.override": "rewrite name api.test kubernetes.default.svc.cluster.local",
		"b.server":   "block.test {\n forward . " + outside + "\n}",
	})
	return n
}

func (n *node) wantEmpty(t *testing.T, name string, kind uint16, rcode int) {
	t.Helper()
	conn, err := n.resolver.Dial(t.Context(), "", "")
	checktest.NoError(t, err)
	defer conn.Close()
	client := dns.Client{Timeout: time.Minute}
	m, _, err := client.ExchangeWithConn(new(dns.Msg).SetQuestion(name+".", kind), &dns.Conn{Conn: conn})
	if err != nil || m.Rcode != rcode || len(m.Answer) > 0 {
		t.Errorf("%s: want an empty %s, got %v\n%v", name, dns.RcodeToString[rcode], err, m)
	}
}

func TestAWildcardGetsNoNameOfTheSite(t *testing.T) {
	n := searchingNode(t, upstream(t, "10.0.0.1"))
	for _, name := range []string{
		"db.shop.svc.cluster.local.lan.test", "DB.shop.svc.Cluster.Local.other.test", "db.shop.svc.cluster.local.block.test",
		"10-42-0-5.shop.pod.cluster.local.other.test", "db.shop.svc.clusterset.local.lan.test", "any.cluster.local.lan.test",
		"till.shop.test.lan.test", "api.test.lan.test", "nas.office.test.lan.test", "printer.lan.test.block.test",
		"9.0.64.100.in-addr.arpa",
	} {
		n.wantEmpty(t, name, dns.TypeA, dns.RcodeNameError)
	}
	for _, name := range []string{"printer.lan.test", "scale.lan.test", "a.b.lan.test", "a.b", "a.pos.lan.test", "9.1.168.192.in-addr.arpa"} {
		n.want(t, name, "10.0.0.1")
	}
	n.want(t, "both.test.lan.test", "10.0.0.3")
}

func TestASilentServerFailsOnlyOutsideNames(t *testing.T) {
	silent, err := net.ListenPacket("udp", "127.0.0.1:0")
	checktest.NoError(t, err)
	defer silent.Close()
	n := searchingNode(t, silent.LocalAddr().String())
	n.wantEmpty(t, "9.1.168.192.in-addr.arpa", dns.TypePTR, dns.RcodeNameError)
	n.wantEmpty(t, "scale.lan.test", dns.TypeA, dns.RcodeNameError)
	n.wantEmpty(t, "till.pos.lan.test", dns.TypeA, dns.RcodeNameError)
	n.wantEmpty(t, "db.shop.lan.test", dns.TypeAAAA, dns.RcodeSuccess)
	n.wantEmpty(t, "erp.lan.test", dns.TypeA, dns.RcodeServerFailure)
}
