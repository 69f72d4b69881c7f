package node

import (
	"net/netip"
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes/fake"
)

// A site that disables coredns runs its own DNS, perhaps behind a Service of the same name.
func TestWithoutOurDNSNobodyIsSentToIt(t *testing.T) {
	client := fake.NewClientset(&corev1.Node{ObjectMeta: metav1.ObjectMeta{Name: "n1"}})
	if err := withdrawDNS(t.Context(), client, "n1"); err != nil {
		t.Errorf("a node that never had it: %v", err)
	}
	if err := publishDNS(t.Context(), client, "n1", netip.MustParseAddr("10.42.0.1")); err != nil {
		t.Fatal(err)
	}
	if err := withdrawDNS(t.Context(), client, "n1"); err != nil {
		t.Fatal(err)
	}
	slice, err := client.DiscoveryV1().EndpointSlices("kube-system").Get(t.Context(), "kube-dns-n1", metav1.GetOptions{})
	if err != nil || len(slice.Endpoints) != 0 {
		t.Errorf("still there: %v, %v", slice.Endpoints, err)
	}
}
