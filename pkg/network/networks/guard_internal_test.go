package networks

import (
	"errors"
	"fmt"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/vishvananda/netlink"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/informers"
	"k8s.io/client-go/kubernetes/fake"

	"github.com/atollhq/atoll/internal/checktest"
	"github.com/atollhq/atoll/internal/contract/lan"
	"github.com/atollhq/atoll/internal/contract/settings"
	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/pkg/network/drops"
)

// newGuardedShop has n1 registered. "camera" stands for another node, and "far" for a pod there.
func newGuardedShop(t *testing.T) *shop {
	s := newShop(t)
	s.machines["far"] = s.node.Attach("far", []netip.Addr{netip.MustParseAddr("10.42.0.1")}, netip.MustParseAddr("10.42.1.5"))
	s.rename("veth7", "lan1")
	s.node.Serve(vxlanPort)
	s.node.NFT(`table ip services { chain pre { type nat hook prerouting priority -100
		ip daddr 10.43.0.5 dnat to 10.42.0.5
		ip daddr 10.43.0.1 dnat to 192.0.2.1
		ip daddr 192.0.2.1 tcp dport 30080 dnat to 10.42.0.5:80
	}
	}`)
	s.register("n1", "192.0.2.1", "10.42.0.0/24", "192.0.2.1/24")
	return s
}

func (s *shop) rename(from, to string) {
	checktest.NoError(s.t, s.node.Do(func() error {
		l, err := netlink.LinkByName(from)
		if err != nil {
			return err
		}
		routes, err := netlink.RouteList(l, netlink.FAMILY_V4)
		err = errors.Join(err, netlink.LinkSetDown(l), netlink.LinkSetName(l, to), netlink.LinkSetUp(l))
		for _, r := range routes {
			r.Flags = 0
			err = errors.Join(err, netlink.RouteReplace(&r))
		}
		return err
	}))
}

func (s *shop) register(name, nodeIP, pods, listed string) {
	checktest.NoError(s.t, s.factory.Core().V1().Nodes().Informer().GetStore().Add(&corev1.Node{
		ObjectMeta: metav1.ObjectMeta{Name: name, Annotations: map[string]string{lan.AddressesAnnotation: listed}}, Spec: corev1.NodeSpec{PodCIDR: pods},
		Status: corev1.NodeStatus{
			Addresses:  []corev1.NodeAddress{{Type: corev1.NodeInternalIP, Address: nodeIP}},
			Conditions: []corev1.NodeCondition{{Type: corev1.NodeReady, Status: corev1.ConditionTrue}},
		},
	}))
}

// expectTunnel sends a VXLAN header to a server that answers any datagram.
func (s *shop) expectTunnel(from string, id byte, want bool) {
	s.t.Helper()
	conn := checktest.Must(s.machines[from].Dial("udp", netip.AddrPortFrom(netip.MustParseAddr("192.0.2.1"), vxlanPort), time.Second))
	defer conn.Close()
	checktest.NoError(s.t, conn.SetDeadline(time.Now().Add(map[bool]time.Duration{true: 10 * time.Second, false: 300 * time.Millisecond}[want])))
	checktest.Must(conn.Write([]byte{8, 0, 0, 0, 0, 0, id, 0}))
	if _, err := conn.Read(make([]byte, 64)); (err == nil) != want {
		s.t.Errorf("VXLAN %d from %s: %v", id, from, err)
	}
}

func TestTheLANReachesOnlyWhatIsPublished(t *testing.T) {
	s := newGuardedShop(t)
	unpublished := []string{"till 10.42.0.5:80", "till 10.43.0.5:80", "till 10.43.0.1:80", "till 10.42.0.1:80"}
	s.expect(unpublished...)
	early := checktest.Must(s.machines["till"].Dial("tcp", netip.MustParseAddrPort("10.43.0.5:80"), 10*time.Second))
	defer early.Close()
	checktest.Must(early.Ask(10 * time.Second))

	// A router goes on routing, and a further network stays as it is.
	for _, spec := range []settings.Spec{{Networks: settings.Networks{payment()}}, {RouteBetweenNetworks: new(true)}} {
		s.reconcile(spec)
		s.expect("!till 10.42.0.5:80", "!till 10.43.0.5:80", "!till 10.43.0.1:80", "!till 10.42.0.1:80",
			"till 192.0.2.1:30080", "till 192.0.2.1:80", "terminal 10.20.0.9:80", "web 10.43.0.5:80", "web 10.43.0.1:80", "web 192.0.2.7:80",
			"node 10.42.0.5:80", "node 10.42.0.1:80", "container 10.43.0.5:80", "container 192.0.2.7:80")
	}
	s.expect("till 10.30.0.7:80")
	if _, err := early.Ask(10 * time.Second); err != nil {
		t.Errorf("a connection from before: %v", err)
	}
	s.expectTunnel("till", vxlanID, false)
	s.expectTunnel("web", vxlanID, false)
	s.expectTunnel("till", vxlanID+1, true)

	s.reconcile(settings.Spec{})
	if notes := s.filter.Notes(); len(notes) != 1 || !strings.Contains(notes[0].Error(), "192.0.2.7 to the unpublished 10.42.0.1:80, 10.42.0.5:80 and 3 more") ||
		!strings.Contains(remedy.Of(notes[0]), "spec.routeToPodsFrom") {
		t.Errorf("the notes are %v", notes)
	}
	s.reconcile(settings.Spec{RouteToPodsFrom: []string{"", "192.0.2.0/24", "192.0.2.7"}})
	s.expect(append(unpublished, "!camera 10.42.0.5:80")...)
	if notes := fmt.Sprint(s.filter.Notes()); strings.Contains(notes, "192.0.2.7") {
		t.Errorf("an admitted client is still noted: %s", notes)
	}

	s.rename("lan0", "br-lan")
	s.reconcile(settings.Spec{})
	s.expect("!till 10.43.0.5:80", "till 192.0.2.1:30080")
}

func TestNodesAreAdmitted(t *testing.T) {
	s := newGuardedShop(t)
	s.reconcile(settings.Spec{})
	s.expect("!camera 10.42.0.5:80", "!far 10.42.0.5:80")

	t.Log("a node of 0.6 may send from any address")
	s.register("n2", "10.30.0.8", "10.42.1.0/24", "")
	s.reconcile(settings.Spec{})
	s.expect("camera 10.42.0.5:80", "till 10.42.0.5:80")

	t.Log("it is upgraded, and does not send from its node IP")
	s.register("n2", "10.30.0.8", "10.42.1.0/24", "10.30.0.7/24,10.30.0.8/24")
	s.reconcile(settings.Spec{})
	s.expect("camera 10.42.0.5:80", "far 10.42.0.5:80", "!till 10.42.0.5:80")
	s.expectTunnel("camera", vxlanID, true)

	t.Log("a restart without the API keeps the rules")
	s.restart(informers.NewSharedInformerFactory(fake.NewClientset(), 0))
	s.reconcile(settings.Spec{})
	s.expect("camera 10.42.0.5:80", "!till 10.42.0.5:80")

	t.Log("a boot without the API shuts out no node")
	s.node.NFT("delete table inet " + TableName)
	s.restart(informers.NewSharedInformerFactory(fake.NewClientset(), 0))
	s.reconcile(settings.Spec{})
	s.expect("camera 10.42.0.5:80", "far 10.42.0.5:80")

	t.Log("its address changes")
	s.restart(s.factory)
	s.register("n2", "192.0.2.7", "10.42.1.0/24", "192.0.2.7/24")
	s.reconcile(settings.Spec{})
	s.expect("!camera 10.42.0.5:80", "till 10.42.0.5:80")

	t.Log("what a tunnel carries has been admitted")
	s.rename("iot0", "flannel-wg")
	s.expect("camera 10.42.0.5:80")
}

func TestAFullSetOfDropsOpensNothing(t *testing.T) {
	s := newGuardedShop(t)
	checktest.NoError(t, s.node.Do(func() error { return netlink.LinkAdd(&netlink.Bridge{LinkAttrs: netlink.LinkAttrs{Name: "br0"}}) }))
	s.reconcile(settings.Spec{})
	for port := range uint16(200) {
		conn := checktest.Must(s.machines["till"].Dial("udp", netip.AddrPortFrom(netip.MustParseAddr("10.42.0.5"), 1000+port), time.Second))
		checktest.Must(conn.Write([]byte{0}))
		checktest.NoError(t, conn.Close())
	}
	s.expect("!till 10.42.0.5:80")
	checktest.NoError(t, s.node.Do(func() error {
		flows, err := drops.Read(TableName, droppedSet)
		if len(flows) != 64 || !flows[0].UDP {
			t.Errorf("the set has %v", flows)
		}
		return err
	}))
}
