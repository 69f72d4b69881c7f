package netprobe

import (
	"net/netip"
	"testing"

	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	networkingv1 "k8s.io/api/networking/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/vishvananda/netlink"

	"github.com/atollhq/atoll/internal/checktest"
	"github.com/atollhq/atoll/pkg/network/cni"
	"github.com/atollhq/atoll/pkg/network/netnstest"
	"github.com/atollhq/atoll/pkg/network/podprobe"
)

// serviceRules do what kube-proxy's do. Two of the three endpoints of DNS are dead.
const serviceRules = `flush ruleset
table ip services {
	chain pre {
		type nat hook prerouting priority dstnat
		ip daddr 10.43.0.0 dnat to 10.42.0.255
		ip daddr 10.43.0.10 dnat to numgen inc mod 3 map { 0 : 10.42.1.1, 1 : 10.42.2.1, 2 : 10.42.0.1 }
	}
	chain post {
		type nat hook postrouting priority srcnat
		ip saddr 10.42.0.255 ip daddr 10.42.0.255 masquerade
	}
}
`

func TestRoundsInTheKernel(t *testing.T) {
	node := netnstest.New(t, "node")
	node.Sysctl("net/ipv4/ip_forward", "1")
	node.Sysctl("net/ipv4/conf/all/rp_filter", "1")
	node.Sysctl("net/ipv4/conf/all/arp_ignore", "2")
	s := &sandbox{addr: netip.MustParseAddr("10.42.0.255"), gateway: netip.MustParseAddr("10.42.0.1")}
	checktest.NoError(t, node.Do(func() error { // as on a node without pods
		lo := &netlink.Device{LinkAttrs: netlink.LinkAttrs{Index: 1}}
		return netlink.AddrAdd(lo, &netlink.Addr{IPNet: netlink.NewIPNet(s.gateway.AsSlice()), Scope: int(netlink.SCOPE_HOST)})
	}))
	node.Serve(53)
	to := targets{service: netip.MustParseAddr("10.43.0.0"), dns: []netip.Addr{s.gateway, netip.MustParseAddr("10.43.0.10")}, name: "a.test"}
	test := func() (fault podprobe.Fault, err error) {
		err = node.Do(func() (err error) { fault, err = s.test(t.Context(), to); return err })
		return fault, err
	}
	firewall := func(hook, rule string) string {
		return "table inet owner {\nchain c {\ntype filter hook " + hook + " priority 0\n" + rule + "\n}\n}\n"
	}
	for _, row := range []struct {
		name, rules string
		want        podprobe.Fault
	}{
		{"forward drops", firewall("forward", "drop"), podprobe.Fault{Services: true}},
		{"forward resets", firewall("forward", "reject with tcp reset"), podprobe.Fault{Services: true}},
		{"input rejects", firewall("input", "reject"), podprobe.Fault{DNS: true}},
		{"no rules", "delete table ip services\n", podprobe.Fault{Services: true, DNS: true}},
		{"only dead peers", "", podprobe.Fault{}},
	} {
		node.NFT(serviceRules + row.rules)
		if got, err := test(); got != row.want || err != nil {
			t.Errorf("%s: %+v, %v", row.name, got, err)
		}
	}
	checktest.NoError(t, node.Do(func() error {
		if inUse, err := cni.InUse(); err != nil || inUse[s.addr] {
			t.Errorf("the probe counts as a pod: %v, %v", inUse, err)
		}
		return netlink.LinkSetDown(&netlink.Veth{LinkAttrs: netlink.LinkAttrs{Name: hostLink}})
	}))
	if fault, err := test(); fault.Failing() || err == nil {
		t.Errorf("with the probe's own link down: %+v, %v", fault, err)
	}
	if fault, err := test(); fault.Failing() || err != nil {
		t.Errorf("in the round after that: %+v, %v", fault, err)
	}
}

func TestHistory(t *testing.T) {
	type state struct{ shown, failing, passing bool }
	for rounds, want := range map[string]state{
		"": {}, "...": {passing: true}, "...x": {}, "xxx.xxx": {shown: true},
		"xxxx": {shown: true, failing: true}, "xxxx..x..": {shown: true, failing: true}, "xxxx...": {passing: true},
	} {
		var h history
		for _, round := range rounds {
			h = h.after(podprobe.Fault{Services: round == 'x'})
		}
		if got := (state{h.shown().Failing(), h.fault.Failing(), h.passing()}); got != want {
			t.Errorf("after %q: %+v, want %+v", rounds, got, want)
		}
	}
}

func TestAMoveThatOnlyLoses(t *testing.T) {
	ingresses := []networkingv1.Ingress{{Spec: networkingv1.IngressSpec{
		DefaultBackend: &networkingv1.IngressBackend{Service: &networkingv1.IngressServiceBackend{Name: "web"}},
	}}}
	services := []*corev1.Service{{ObjectMeta: metav1.ObjectMeta{Name: "pay"}, Spec: corev1.ServiceSpec{Type: corev1.ServiceTypeLoadBalancer}}}
	pod := func(service, node string) *discoveryv1.EndpointSlice {
		return &discoveryv1.EndpointSlice{
			ObjectMeta: metav1.ObjectMeta{Labels: map[string]string{discoveryv1.LabelServiceName: service}},
			Endpoints:  []discoveryv1.Endpoint{{NodeName: &node}},
		}
	}
	for name, row := range map[string]struct {
		other *discoveryv1.EndpointSlice
		want  bool
	}{
		"all pods are on the holder":  {pod("pay", "n1"), true},
		"the Ingress has another pod": {pod("web", "n2"), false},
		"a LoadBalancer comes back":   {pod("pay", "n2"), false},
	} {
		if got := onlyLoses("n1", ingresses, services, []*discoveryv1.EndpointSlice{pod("web", "n1"), row.other}); got != row.want {
			t.Errorf("%s: %v", name, got)
		}
	}
}
