package networks

import (
	"errors"
	"fmt"
	"log/slog"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/vishvananda/netlink"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/informers"
	"k8s.io/client-go/kubernetes/fake"
	"sigs.k8s.io/knftables"

	"github.com/atollhq/atoll/internal/checktest"
	"github.com/atollhq/atoll/internal/contract/settings"
	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/pkg/network/netnstest"
	"github.com/atollhq/atoll/pkg/network/servicelb"
)

func payment() settings.Network {
	return settings.Network{Name: "payment", Subnet: "10.20.0.0/24", VirtualIPs: []string{"10.20.0.9"}, Namespaces: []string{"pos"}}
}

// shop is a node with three LANs, two pods and a container. Every machine routes through the node.
type shop struct {
	t        *testing.T
	node     *netnstest.Namespace
	machines map[string]*netnstest.Namespace
	factory  informers.SharedInformerFactory
	filter   *Filter
}

func newShop(t *testing.T) *shop {
	addr := netip.MustParseAddr
	s := &shop{t: t, node: netnstest.New(t, "node")}
	s.machines = map[string]*netnstest.Namespace{"node": s.node}
	s.node.Sysctl("net/ipv4/ip_forward", "1")
	for i, m := range []struct{ name, link, own, addr string }{
		{"till", "lan0", "192.0.2.1/24", "192.0.2.7"}, {"terminal", "pay0", "10.20.0.1/24", "10.20.0.7"},
		{"camera", "iot0", "10.30.0.1/24", "10.30.0.7"}, {"container", "docker0", "172.17.0.1/16", "172.17.0.7"},
	} {
		s.machines[m.name] = s.node.Attach(m.name, []netip.Addr{netip.MustParsePrefix(m.own).Addr()}, addr(m.addr))
		checktest.NoError(t, s.node.Do(func() error {
			l, err := netlink.LinkByName(fmt.Sprint("veth", i+1))
			if err != nil {
				return err
			}
			return errors.Join(netlink.LinkSetDown(l), netlink.LinkSetName(l, m.link), netlink.LinkSetUp(l),
				netlink.AddrAdd(l, checktest.Must(netlink.ParseAddr(m.own))))
		}))
	}
	s.machines["pos"] = s.node.Attach("pos", []netip.Addr{addr("10.42.0.1")}, addr("10.42.0.5"))
	s.machines["web"] = s.node.Attach("web", []netip.Addr{addr("10.42.0.1")}, addr("10.42.0.6"))
	s.node.AddAddress(addr("10.20.0.9"))
	for _, m := range s.machines {
		m.Serve(80, 81)
	}
	// As kube-proxy translates: the published port 80, a port that is not published, and a Service for the terminal.
	// Port 81 is published, and has no translation yet.
	s.node.NFT(`table ip proxy { chain pre { type nat hook prerouting priority -100
		ip daddr 10.20.0.9 tcp dport { 80, 82 } dnat to 10.42.0.5:80
		ip daddr 10.43.0.7 dnat to 10.20.0.7
		ip daddr 10.43.0.8 dnat to 10.30.0.7
	}
	chain post { type nat hook postrouting priority 100; ip saddr 10.42.0.5 ip daddr 10.42.0.5 masquerade; }
	}`)
	pod := func(namespace, ip string) *corev1.Pod {
		return &corev1.Pod{
			ObjectMeta: metav1.ObjectMeta{Namespace: namespace, Name: ip}, Spec: corev1.PodSpec{NodeName: "n1"}, Status: corev1.PodStatus{PodIP: ip},
		}
	}
	finished := pod("pos", "10.42.0.6")
	finished.Status.Phase = corev1.PodSucceeded
	client := fake.NewClientset(pod("pos", "10.42.0.5"), pod("web", "10.42.0.6"), finished, &corev1.Service{
		ObjectMeta: metav1.ObjectMeta{Namespace: "pos", Name: "pay", Annotations: map[string]string{settings.NetworkAnnotation: "payment"}},
		Spec:       corev1.ServiceSpec{Type: corev1.ServiceTypeLoadBalancer, Ports: []corev1.ServicePort{{Port: 80}, {Port: 81}}},
		Status:     corev1.ServiceStatus{Conditions: []metav1.Condition{{Type: servicelb.Condition, Reason: servicelb.OnNetwork}}},
	})
	s.factory = informers.NewSharedInformerFactory(client, 0)
	s.restart(s.factory)
	s.factory.Start(t.Context().Done())
	s.factory.WaitForCacheSync(t.Context().Done())
	return s
}

// restart replaces the Filter, as a new process does.
func (s *shop) restart(factory informers.SharedInformerFactory) {
	s.filter = New(Config{
		NodeName: "n1", NodeIP: netip.MustParseAddr("192.0.2.1"), Server: true, PodRange: netip.MustParsePrefix("10.42.0.0/16"),
		ServiceRange: netip.MustParsePrefix("10.43.0.0/16"), VirtualIPs: func() []netip.Addr { return nil },
		Core: factory.Core().V1(), MovedPods: func() map[types.UID]netip.Addr { return nil }, Log: slog.New(slog.DiscardHandler),
	})
	s.filter.table.nft = s.node.Table(knftables.InetFamily, TableName)
}

func (s *shop) reconcile(spec settings.Spec) {
	s.t.Helper()
	checktest.NoError(s.t, s.node.Do(func() error { return s.filter.reconcile(s.t.Context(), spec, true, true) }))
	for _, err := range s.filter.Problems() {
		if !strings.Contains(err.Error(), "has no link") { // the kernel reports a new link's carrier up to a second late
			s.t.Fatal(err)
		}
	}
}

// expect tries each "machine address:port". A leading ! means that nothing may answer.
func (s *shop) expect(paths ...string) {
	s.t.Helper()
	var wg sync.WaitGroup
	for _, path := range paths {
		wg.Go(func() {
			route, closed := strings.CutPrefix(path, "!")
			from, to, _ := strings.Cut(route, " ")
			within := 10 * time.Second
			if closed {
				within = 1200 * time.Millisecond
			}
			if _, err := s.machines[from].Ask("tcp", netip.MustParseAddrPort(to), within); (err != nil) != closed {
				s.t.Errorf("%s: %v", path, err)
			}
		})
	}
	wg.Wait()
}

func TestAFurtherNetworkStaysApart(t *testing.T) {
	s := newShop(t)
	s.filter.cfg.RoutesByDefault = true
	closed := []string{
		"terminal 10.20.0.9:81", "terminal 10.20.0.9:82", "terminal 10.20.0.1:80", "terminal 192.0.2.1:80", "terminal 192.0.2.7:80",
		"terminal 10.42.0.5:80", "terminal 10.43.0.8:80", "till 10.20.0.9:80", "till 10.20.0.1:80", "till 10.20.0.7:80", "till 10.43.0.7:80",
		"web 10.20.0.7:80", "web 10.20.0.9:80", "web 10.43.0.7:80", "container 10.20.0.7:80",
	}
	open := []string{"terminal 10.20.0.9:80", "pos 10.20.0.7:80", "pos 10.43.0.7:80", "pos 10.20.0.9:80", "node 10.20.0.7:80",
		"till 192.0.2.1:80", "till 10.30.0.7:80", "web 192.0.2.7:80"}
	s.expect(append(closed, open...)...)
	early := checktest.Must(s.machines["terminal"].Dial("tcp", netip.MustParseAddrPort("10.20.0.1:80"), 10*time.Second))
	defer early.Close()

	spec := settings.Spec{Networks: settings.Networks{payment()}}
	s.reconcile(spec)
	want := open
	for _, path := range closed {
		want = append(want, "!"+path)
	}
	s.expect(want...)
	if _, err := early.Ask(time.Second); err == nil {
		t.Error("a connection to the node from before the setting still works")
	}

	s.node.NFT("flush table inet " + TableName)
	s.reconcile(spec)
	s.expect("!terminal 10.20.0.1:80", "terminal 10.20.0.9:80")

	s.restart(informers.NewSharedInformerFactory(fake.NewClientset(), 0)) // never synced
	s.reconcile(spec)
	s.expect("terminal 10.20.0.9:80", "pos 10.20.0.7:80")
	s.node.NFT("delete table inet " + TableName) // a reboot
	s.restart(informers.NewSharedInformerFactory(fake.NewClientset(), 0))
	s.reconcile(spec)
	s.expect("!terminal 10.20.0.1:80", "!web 10.20.0.7:80")

	s.reconcile(settings.Spec{})
	s.expect("terminal 10.20.0.1:80", "web 10.20.0.7:80", "!till 10.20.0.7:80")
}

func TestTransit(t *testing.T) {
	s := newShop(t)
	s.reconcile(settings.Spec{})
	s.expect("!till 10.30.0.7:80", "!camera 192.0.2.7:80",
		"till 10.43.0.8:80", "till 10.42.0.5:80", "web 10.30.0.7:80", "container 192.0.2.7:80", "camera 192.0.2.1:80")

	s.reconcile(settings.Spec{RouteBetweenNetworks: new(true)})
	s.expect("till 10.30.0.7:80")
	if tables := s.node.NFT("list tables"); strings.Contains(tables, TableName) || len(s.filter.Notes()) > 0 {
		t.Errorf("a node that routes on purpose has %v and %s", s.filter.Notes(), tables)
	}

	s.filter.cfg.RoutesByDefault = true
	s.reconcile(settings.Spec{})
	s.expect("till 10.30.0.7:80")
	if notes := fmt.Sprint(s.filter.Notes()); !strings.Contains(notes, "routes between the networks of lan0, pay0 and iot0") {
		t.Errorf("an older node notes %s", notes)
	}
	s.reconcile(settings.Spec{RouteBetweenNetworks: new(false)})
	s.expect("!till 10.30.0.7:80")
}

func TestOnlyAnOlderNodeRoutesByDefault(t *testing.T) {
	for _, older := range []bool{false, true} {
		dir := t.TempDir()
		marker, kubelet := filepath.Join(dir, "marker"), filepath.Join(dir, "kubelet.yaml")
		for start := range 2 {
			if older || start > 0 {
				checktest.NoError(t, os.WriteFile(kubelet, nil, 0o600))
			}
			if routes := checktest.Must(RoutesByDefault(marker, kubelet)); routes != older {
				t.Errorf("older: %v, start %d: routes: %v", older, start, routes)
			}
		}
	}
}

func TestAttach(t *testing.T) {
	nodeIP := netip.MustParseAddr("192.0.2.1")
	with := func(name string, carrier bool, addrs ...string) link {
		l := link{name: name, carrier: carrier}
		for _, a := range addrs {
			l.addrs = append(l.addrs, netip.MustParsePrefix(a))
		}
		return l
	}
	for _, row := range []struct {
		link            link
		filtered, fault string
	}{
		{with("pay0", true, "10.20.0.11/24"), "[pay0]", ""},
		{with("pay0", false, "10.20.0.11/24"), "[pay0]", "has no link"},
		{with("pay0", true, "10.20.0.11/25"), "[pay0]", "but network payment has the subnet"},
		{with("pay0", true, "10.20.0.9/24"), "[pay0]", "this node's own address"},
		{with("eth0", true, "192.0.2.1/24", "10.20.0.11/24"), "[]", "shares the interface eth0"},
		{with("eth0", true, "192.0.2.1/24"), "[]", "has no interface"},
	} {
		a := attach(payment(), []link{row.link}, nodeIP)
		if fmt.Sprint(a.links) != row.filtered || a.own.IsValid() != (row.fault == "") ||
			(row.fault != "" && (!strings.Contains(fmt.Sprint(a.fault), row.fault) || remedy.Of(a.fault) == "")) {
			t.Errorf("%v: %+v", row.link, a)
		}
	}
}

func TestAServerLacksOnlyNetworksWithVirtualIPs(t *testing.T) {
	f := &Filter{cfg: Config{Settings: func() (d settings.Document) {
		d.Accepted.Spec.Networks = settings.Networks{payment(), {Name: "other", VirtualIPs: []string{"10.30.0.9"}}, {Name: "outbound"}}
		return d
	}}}
	for networks, want := range map[string]int{"payment other": 0, "payment": 1, "outbound": 2} {
		node := &corev1.Node{ObjectMeta: metav1.ObjectMeta{Labels: map[string]string{}}}
		for _, network := range strings.Fields(networks) {
			node.Labels[settings.NetworkLabelPrefix+network] = "true"
		}
		if got := f.Lacks(node); got != want {
			t.Errorf("a server in %s lacks %d networks, want %d", networks, got, want)
		}
	}
}
