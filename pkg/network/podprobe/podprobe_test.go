package podprobe_test

import (
	"net/netip"
	"testing"

	corev1 "k8s.io/api/core/v1"

	"github.com/atollhq/atoll/pkg/network/podprobe"
)

func TestAddress(t *testing.T) {
	for podRange, want := range map[string]string{"10.42.1.0/24": "10.42.1.255", "10.42.4.0/22": "10.42.7.255", "10.42.0.64/26": "10.42.0.127"} {
		if got := podprobe.Address(netip.MustParsePrefix(podRange)); got.String() != want {
			t.Errorf("%s: %s, want %s", podRange, got, want)
		}
	}
}

func TestAFaultEndsWithARollback(t *testing.T) {
	fault := podprobe.Fault{Services: true}
	for runs, want := range map[string]podprobe.Fault{"0.5.0": fault, "0.4.0": {}} {
		var node corev1.Node
		node.Annotations = map[string]string{podprobe.Annotation: fault.Encode("0.5.0"), "atoll.dev/version": runs}
		if got := podprobe.Of(&node); got != want {
			t.Errorf("a node that runs %s has the fault %+v", runs, got)
		}
	}
}
