package clusterdns

import (
	"net/netip"
	"slices"
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes/fake"

	"github.com/atollhq/atoll/internal/checktest"
	"github.com/atollhq/atoll/internal/contract/settings"
)

// A site that disables coredns runs its own DNS, perhaps behind a Service of the same name.
func TestWithdraw(t *testing.T) {
	client := fake.NewClientset(&corev1.Node{ObjectMeta: metav1.ObjectMeta{Name: "n1"}})
	if err := withdraw(t.Context(), client, "n1"); err != nil {
		t.Errorf("a node that never published: %v", err)
	}
	checktest.NoError(t, Publish(t.Context(), client, "n1", netip.MustParseAddr("10.42.0.1")))
	checktest.NoError(t, withdraw(t.Context(), client, "n1"))
	slice, err := client.DiscoveryV1().EndpointSlices("kube-system").Get(t.Context(), "kube-dns-n1", metav1.GetOptions{})
	if err != nil || len(slice.Endpoints) != 0 {
		t.Errorf("still there: %v, %v", slice.Endpoints, err)
	}
}

func TestResolvConfOverridesOnlyTheRootForwarder(t *testing.T) {
	var d settings.Document
	d.Accepted.Spec.DNS.Forwarders = []settings.Forwarder{{Zone: "."}, {Zone: "corp.example"}}
	for resolvConf, want := range map[string][]string{"": {".", "corp.example"}, "/etc/other.conf": {"corp.example"}} {
		var zones []string
		for _, f := range Site(d, netip.Prefix{}, resolvConf).Forwarders {
			zones = append(zones, f.Zone)
		}
		if !slices.Equal(zones, want) {
			t.Errorf("--resolv-conf=%q: zones %v, want %v", resolvConf, zones, want)
		}
	}
}
