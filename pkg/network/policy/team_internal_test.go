package policy

import (
	"fmt"
	"net"
	"net/netip"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
	corev1 "k8s.io/api/core/v1"
	networkingv1 "k8s.io/api/networking/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/knftables"
	"sigs.k8s.io/yaml"

	"github.com/atollhq/atoll/internal/checktest"
	"github.com/atollhq/atoll/internal/contract/annotation"
	"github.com/atollhq/atoll/internal/contract/lan"
	"github.com/atollhq/atoll/internal/contract/owner"
	"github.com/atollhq/atoll/internal/contract/settings"
	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/pkg/network/netnstest"
)

func decoded[T any](t *testing.T, format string, args ...any) *T {
	var o T
	checktest.NoError(t, yaml.UnmarshalStrict(fmt.Appendf(nil, format, args...), &o))
	return &o
}

// The LAN has public addresses, so only the nodes' subnets can tell it from the internet.
func TestATeamReachesTheInternetAndWhatIsPublished(t *testing.T) {
	addr, node := netip.MustParseAddr, netnstest.New(t, "n1")
	node.Sysctl("net/ipv4/ip_forward", "1")
	node.AddAddress(addr("192.0.2.1"))
	node.AddAddress(addr("192.0.2.9"))
	machines := map[string]*netnstest.Namespace{"192.0.2.1": node}
	for a := range strings.FieldsSeq("10.42.0.5 10.42.0.6 10.42.9.5 192.0.2.2 192.0.2.50 10.8.0.1 10.20.0.7 10.30.0.7 203.0.113.7") {
		machines[a] = node.Attach(a, []netip.Addr{addr("10.42.0.1")}, addr(a))
	}
	for _, m := range machines {
		m.Serve(22, 53, 443, 6443, 6444, 8053, 9100, 30080)
	}
	node.NFT(`table ip proxy { chain pre { type nat hook prerouting priority -100
		ip daddr 10.43.0.1 tcp dport 443 dnat to 192.0.2.2:6444
		ip daddr 10.43.0.6 dnat to 10.42.0.6
		ip daddr 10.43.0.50 dnat to 192.0.2.50
		ip daddr 192.0.2.9 tcp dport 8443 dnat to 10.42.0.6:443
	}
	}`)
	pod := `{metadata: {namespace: %s, name: p}, spec: {nodeName: n1, containers: [{name: c, ports: [{hostPort: %d}]}]}, status: {podIP: %s}}`
	pods := []*corev1.Pod{decoded[corev1.Pod](t, pod, "points", 0, "10.42.0.5"), decoded[corev1.Pod](t, pod, "default", 8053, "10.42.0.6")}
	site := Site{
		PodRange: netip.MustParsePrefix("10.42.0.0/16"), ServiceRange: netip.MustParsePrefix("10.43.0.0/16"), Ports: []PortRange{{corev1.ProtocolTCP, 6443, 6443}},
		Networks: settings.Networks{{Subnet: "10.20.0.0/24", Namespaces: []string{"points"}}, {Subnet: "10.30.0.0/24"}},
	}.with([]*corev1.Node{
		{ObjectMeta: metav1.ObjectMeta{Annotations: map[string]string{lan.AddressesAnnotation: "192.0.2.1/24,192.0.2.9/32", annotation.NodePorts: "443"}}},
		decoded[corev1.Node](t, `{status: {addresses: [{type: InternalIP, address: 192.0.2.2}]}}`),
	}, []*corev1.Service{decoded[corev1.Service](t, `{spec: {ports: [{port: 80, nodePort: 30080}]}}`)}, pods)
	namespaces := []*corev1.Namespace{decoded[corev1.Namespace](t, `{metadata: {name: points, labels: {%s: loyalty}}}`, owner.TeamLabel)}

	table := NewTable(node.Table(knftables.InetFamily, TableName), time.Now)
	var rules Rules
	enforce := func(targets string, others ...*networkingv1.NetworkPolicy) {
		guard := decoded[networkingv1.NetworkPolicy](t, `{metadata: {namespace: points, name: %s, annotations: {%s: %q}},
  spec: {policyTypes: [Egress], egress: [{to: [{ipBlock: {cidr: 0.0.0.0/0, except: [10.42.0.0/24]}}]}]}}`, owner.QuotaName, lan.TeamAnnotation, targets)
		rules = Compute(pods, namespaces, append(others, guard), Node{Name: "n1", Site: site})
		checktest.Must(table.Sync(t.Context(), Render(rules)))
	}
	expect := func(targets string) { // a leading ! means that nothing may answer
		t.Helper()
		var wg sync.WaitGroup
		for target := range strings.FieldsSeq(targets) {
			wg.Go(func() {
				to, closed := strings.CutPrefix(target, "!")
				within := map[bool]time.Duration{true: 500 * time.Millisecond, false: 20 * time.Second}[closed]
				if _, err := machines["10.42.0.5"].Ask("tcp", netip.MustParseAddrPort(to), within); (err != nil) != closed {
					t.Errorf("%s: %v", target, err)
				}
			})
		}
		wg.Wait()
	}
	var dropped teamDrops
	notes := func() (text string) {
		checktest.NoError(t, node.Do(func() error {
			all, err := dropped.update(rules, time.Now())
			for _, note := range all {
				text += note.Error() + ": " + remedy.Of(note)
			}
			return err
		}))
		return text
	}
	linkLocal := func() error {
		return machines["10.42.0.5"].Do(func() error {
			link, err := netlink.LinkByName("eth0")
			if err == nil {
				var conn net.Conn
				if conn, err = net.DialTimeout("tcp", fmt.Sprintf("[fe80::1%%%d]:22", link.Attrs().Index), 3*time.Second); err == nil {
					return conn.Close()
				}
			}
			return err
		})
	}
	for ns, own := range map[*netnstest.Namespace][2]string{node: {"veth1", "fe80::1/64"}, machines["10.42.0.5"]: {"eth0", "fe80::2/64"}} {
		checktest.NoError(t, ns.Do(func() error {
			a := checktest.Must(netlink.ParseAddr(own[1]))
			a.Flags = unix.IFA_F_NODAD
			return netlink.AddrAdd(checktest.Must(netlink.LinkByName(own[0])), a)
		}))
	}
	checktest.NoError(t, linkLocal())

	enforce("")
	expect("203.0.113.7:443 192.0.2.50:53 10.43.0.1:443 192.0.2.9:6443 192.0.2.9:443 192.0.2.9:8443 192.0.2.2:30080 192.0.2.2:8053 10.20.0.7:22 " +
		"!192.0.2.50:9100 !10.43.0.6:443 !10.42.0.6:443 !10.42.9.5:443 !10.42.0.1:22")
	if got := notes(); got != "dropped connections from namespace points to 192.0.2.50:9100: list what the team needs in teams.loyalty.lan of fleet.yaml" {
		t.Errorf("the note is %q", got)
	}
	if linkLocal() == nil {
		t.Error("the node answers at its link-local address")
	}

	enforce("any:9100")
	if got := notes(); got != "" {
		t.Errorf("an opened target is still noted: %s", got)
	}
	expect("192.0.2.50:9100 10.43.0.50:9100 10.8.0.1:9100 !192.0.2.50:443 !10.43.0.50:443 !192.0.2.1:22 !192.0.2.2:22 !10.8.0.1:443 !10.30.0.7:22 !10.42.0.6:9100")
	enforce("10.0.0.0/8 192.0.2.1")
	expect("10.8.0.1:443 192.0.2.1:22 !192.0.2.2:22 !10.42.0.6:443 !10.42.9.5:443")
	enforce("", decoded[networkingv1.NetworkPolicy](t, `{metadata: {namespace: points, name: platform},
  spec: {policyTypes: [Egress], egress: [{to: [{ipBlock: {cidr: 192.0.2.50/32}}]}]}}`))
	expect("192.0.2.50:443 !10.8.0.1:443")

	before := notes()
	rules = Rules{} // the pod has ended, as a Job's does
	if after := notes(); after != before || !strings.Contains(after, "10.8.0.1:443") {
		t.Errorf("the note %q has become %q", before, after)
	}
}
