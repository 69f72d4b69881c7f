package sessions

import (
	"net/netip"
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/atollhq/atoll/pkg/formation"
	"github.com/atollhq/atoll/pkg/network/peers"
)

func TestResolvePrefersTheNodeObjectToTheStoredAddress(t *testing.T) {
	r := Resolver{Node: "n1", Address: netip.MustParseAddr("192.0.2.1"), Nodes: peers.New(peers.Config{}), Servers: func() []formation.Place {
		return []formation.Place{{Name: "n2", Places: []netip.AddrPort{netip.MustParseAddrPort("192.0.2.2:6443")}}}
	}}
	check := func(name, want string) {
		t.Helper()
		if got, err := r.Resolve(t.Context(), name); len(got) != 1 || got[0].String() != want {
			t.Errorf("%s: %v, %v, want %s", name, got, err, want)
		}
	}
	check("n1", "192.0.2.1")
	check("n2", "192.0.2.2")
	node := &corev1.Node{ObjectMeta: metav1.ObjectMeta{Name: "n2"}, Status: corev1.NodeStatus{Addresses: []corev1.NodeAddress{
		{Type: corev1.NodeExternalIP, Address: "198.51.100.2"}, {Type: corev1.NodeInternalIP, Address: "192.0.2.20"},
	}}}
	r.Nodes.UseNodes(func() []*corev1.Node { return []*corev1.Node{node} })
	check("n2", "192.0.2.20")
}
