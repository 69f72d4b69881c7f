package exposure_test

import (
	"net/netip"
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/atollhq/atoll/internal/contract/settings"
	"github.com/atollhq/atoll/pkg/network/exposure"
	"github.com/atollhq/atoll/pkg/network/servicelb"
)

func TestBalancerAddress(t *testing.T) {
	const addr = "192.0.2.1"
	for _, row := range []struct{ name, reason, label, want string }{
		{name: "assigned", reason: servicelb.Assigned, want: addr},
		{name: "no local endpoints", reason: servicelb.NoLocalEndpoints, want: addr},
		{name: "undecided"},
		{name: "refused", reason: "Other"},
		{name: "excluded node", reason: servicelb.Assigned, label: corev1.LabelNodeExcludeBalancers},
	} {
		svc := &corev1.Service{Spec: corev1.ServiceSpec{Type: corev1.ServiceTypeLoadBalancer}}
		if row.reason != "" {
			svc.Status.Conditions = []metav1.Condition{{Type: servicelb.Condition, Reason: row.reason}}
		}
		node := &corev1.Node{ObjectMeta: metav1.ObjectMeta{Labels: map[string]string{row.label: ""}}}
		if got := exposure.BalancerAddress(netip.MustParseAddr(addr), nil)(svc, node); got != row.want {
			t.Errorf("%s: %q, want %q", row.name, got, row.want)
		}
	}
}

func TestAServiceOfAFurtherNetworkNeverGetsTheNodesAddress(t *testing.T) {
	address := exposure.BalancerAddress(netip.MustParseAddr("192.0.2.1"), func() settings.Networks {
		return settings.Networks{{Name: "payment", VirtualIPs: []string{"10.20.0.9"}, Namespaces: []string{"pos"}}}
	})
	for reason, want := range map[string]string{servicelb.NoInterface: "10.20.0.9", servicelb.Assigned: "", servicelb.PortTaken: ""} {
		svc := &corev1.Service{
			ObjectMeta: metav1.ObjectMeta{Namespace: "pos", Annotations: map[string]string{settings.NetworkAnnotation: "payment"}},
			Spec:       corev1.ServiceSpec{Type: corev1.ServiceTypeLoadBalancer},
			Status:     corev1.ServiceStatus{Conditions: []metav1.Condition{{Type: servicelb.Condition, Reason: reason}}},
		}
		if got := address(svc, &corev1.Node{}); got != want {
			t.Errorf("%s: %q, want %q", reason, got, want)
		}
	}
}
