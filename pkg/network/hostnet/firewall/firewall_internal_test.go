package firewall

import (
	"encoding/binary"
	"errors"
	"fmt"
	"net/netip"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/atollhq/atoll/internal/checktest"
	"github.com/atollhq/atoll/pkg/network/hostnet/ruleset"
	"github.com/atollhq/atoll/pkg/network/netnstest"
)

// host is a node with two pods and a till.
type host struct {
	t               *testing.T
	node, pod, till *netnstest.Namespace
}

func testConfig() Config {
	return Config{PodRange: netip.MustParsePrefix("10.42.0.0/16"), NodeIP: netip.MustParseAddr("192.0.2.1"), APIPort: 6443, Server: true}
}

func newHost(t *testing.T) host {
	h := host{t: t, node: netnstest.New(t, "node")}
	attach := func(name, gateway, addr string) *netnstest.Namespace {
		return h.node.Attach(name, []netip.Addr{netip.MustParseAddr(gateway)}, netip.MustParseAddr(addr))
	}
	h.pod, h.till = attach("pod", "10.42.0.1", "10.42.0.2"), attach("till", "192.0.2.1", "192.0.2.2")
	attach("web", "10.42.0.1", "10.42.0.3").Serve(80)
	h.node.Sysctl("net/ipv4/ip_forward", "1")
	h.node.Serve(53, 25)
	return h
}

func (h host) shell(script string) (out []byte) {
	h.t.Helper()
	err := h.node.Do(func() (err error) {
		out, err = exec.Command("sh", "-ec", script).CombinedOutput()
		return err
	})
	if err != nil {
		h.t.Fatalf("%s: %v: %s", script, err, out)
	}
	return out
}

func (h host) reconcile() (opened []string, blocks []Block) {
	checktest.NoError(h.t, h.node.Do(func() error {
		conn, err := ruleset.Open()
		if err != nil {
			return err
		}
		defer conn.Close()
		opened, blocks, err = testConfig().Reconcile(conn)
		moreOpened, moreBlocks, legacyErr := testConfig().ReconcileLegacy(h.t.Context())
		opened, blocks = append(opened, moreOpened...), append(blocks, moreBlocks...)
		return errors.Join(err, legacyErr)
	}))
	return opened, blocks
}

// wantOpen sends real packets. "host" is a port of the node that pods do not need.
func (h host) wantOpen(want string) {
	h.t.Helper()
	for _, path := range []struct {
		name, network, to string
		from              *netnstest.Namespace
	}{
		{"pods", "tcp", "10.42.0.3:80", h.pod}, {"dns", "udp", "10.42.0.1:53", h.pod},
		{"host", "tcp", "10.42.0.1:25", h.pod}, {"till", "tcp", "10.42.0.3:80", h.till},
	} {
		open, patience := strings.Contains(want, path.name), 100*time.Millisecond
		if open {
			patience = 10 * time.Second
		}
		if _, err := path.from.Ask(path.network, netip.MustParseAddrPort(path.to), patience); (err == nil) != open {
			h.t.Errorf("%s: want open=%v, got %v\n%s", path.name, open, err, h.shell("nft list ruleset"))
		}
	}
}

func TestReconcile(t *testing.T) {
	const all, docker = "pods dns host till", "iptables-nft -P FORWARD DROP"
	const replies = "; iptables-nft -A FORWARD -m conntrack --ctstate ESTABLISHED,RELATED -j ACCEPT"
	nft := func(hook, rules string) string {
		return fmt.Sprintf("nft 'table inet fw { chain deny { drop; }; chain c { type filter hook %s priority 0; %s; }; }'", hook, rules)
	}
	for _, row := range []struct {
		name          string
		steps         []string // with a reconcile after each
		open, blocked string
	}{
		{"an empty firewall", []string{nft("forward", "policy accept")}, all, ""},
		{"Docker's policy", []string{docker + replies, "iptables-nft-save | iptables-nft-restore"}, all, ""},
		{"a later rule of the owner", []string{docker, "iptables-nft -A FORWARD -s 192.0.2.2 -j DROP"}, "pods dns host", ""},
		{"the owner's choice of clients", []string{docker, "iptables-nft -A FORWARD -s 192.0.2.9 -d 10.42.0.0/16 -j ACCEPT"},
			"pods dns host", "drops traffic from pods to the LAN"},
		{"a firewall after Docker", []string{docker + replies, "iptables-nft -P INPUT DROP", "iptables-nft-save | iptables-nft-restore"},
			"pods dns", "FORWARD of table ip filter drops traffic from other nodes to pods, and from the LAN to LoadBalancers"},
		{"ports of iptables", []string{"iptables-nft -A INPUT -p tcp -m multiport --dports 443,10000:11000 -j ACCEPT; iptables-nft -A INPUT -j REJECT"},
			"pods dns till", "drops traffic from other nodes to the API]"},
		{"sets and maps", []string{nft("input", "ct state vmap { established : accept, invalid : drop }; iif lo accept; tcp dport { 80, 6000-7000 } accept; reject")},
			"pods dns till", "drops traffic from other nodes to the kubelet]"},
		{"only translated packets", []string{nft("input", "ct status dnat accept; reject")}, "pods dns till", "to the kubelet"},
		{"a default in another chain", []string{nft("forward", "jump deny")}, "pods dns host", "chain deny of table inet fw drops traffic from other"},
		{"a rule against pods", []string{nft("forward", "ip saddr 10.0.0.0/8 jump deny")}, "dns host", "drops traffic between pods"},
		{"a rule for another subnet", []string{nft("forward", "policy drop; ip saddr 192.168.122.0/24 accept")},
			"pods dns host", "from the node's own subnet to Services"},
		{"a set of other subnets", []string{nft("forward", "policy drop; ip saddr { 10.8.0.0/24, 192.168.122.0/24 } accept")},
			"pods dns host", "from the node's own subnet to Services"},
		{"a set with the till", []string{nft("forward", "policy drop; ip saddr { 10.42.0.0/16, 192.0.2.2 } accept")}, all, ""},
		{"a legacy firewall that ends in rejections", []string{"iptables-legacy -A FORWARD -j REJECT; iptables-legacy -A INPUT -j DROP"},
			"", "FORWARD of iptables-legacy"},
		{"an undecidable rule", []string{nft("forward", "policy drop; meta mark 0 accept")}, all, ""},
		{"a dormant table", []string{nft("forward", "policy drop") + "; nft 'add table inet fw { flags dormant; }'"}, all, ""},
		{"Docker's legacy policy", []string{"iptables-legacy -P FORWARD DROP"}, all, ""},
		{"a legacy firewall", []string{"iptables-legacy -P FORWARD DROP", "iptables-legacy -P INPUT DROP"}, "", "FORWARD of iptables-legacy"},
	} {
		t.Run(row.name, func(t *testing.T) {
			h := newHost(t)
			if strings.Contains(row.name, "legacy") && len(h.shell("iptables-legacy -S 2>/dev/null || true")) == 0 {
				t.Skip("this kernel has no legacy iptables")
			}
			for _, step := range row.steps {
				h.shell(step)
				h.reconcile()
			}
			opened, blocks := h.reconcile()
			if text := fmt.Sprint(Explain(blocks)); len(opened) > 0 || !strings.Contains(text, row.blocked) || (row.blocked == "" && len(blocks) > 0) {
				t.Errorf("a second reconcile opens %v and reports %s", opened, text)
			}
			h.wantOpen(row.open)
			for _, b := range slices.CompactFunc(blocks, func(a, b Block) bool { return a.Remedy == b.Remedy }) {
				h.shell(strings.ReplaceAll(strings.TrimPrefix(b.Remedy, runAndSave), "iptables ", "iptables-nft "))
			}
			if _, left := h.reconcile(); len(left) > 0 {
				t.Errorf("after the remedies: %v", Explain(left))
			} else if len(blocks) > 0 {
				h.wantOpen(all)
			}
		})
	}
}

func FuzzRules(f *testing.F) {
	f.Add(make([]byte, 200), uint32(8))
	f.Fuzz(func(_ *testing.T, data []byte, number uint32) {
		var info [infoBytes]byte
		copy(info[:], data)
		parseLegacy(info, data, testConfig().PodRange)
		p, attrs := inbound(link{}, 53), ruleset.Attrs{}
		for key := range uint16(8) {
			attrs[key] = data
			if number>>key&1 != 0 {
				attrs[key] = binary.BigEndian.AppendUint32(nil, number>>8)
			}
		}
		for _, name := range strings.Fields("conntrack tcp multiport meta ct payload bitwise cmp range lookup immediate") {
			p.extension(name, number%4, data)
			new(table).apply(ruleset.Rule{Exprs: []ruleset.Expr{{Name: name, Attrs: attrs}}}, p)
		}
	})
}
