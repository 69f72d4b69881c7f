package podprobe_test

import (
	"testing"

	corev1 "k8s.io/api/core/v1"

	"github.com/atollhq/atoll/internal/releasedtest"
	"github.com/atollhq/atoll/pkg/network/podprobe"
)

func TestStoredFault(t *testing.T) {
	node := releasedtest.Object[*corev1.Node](t, "cb6f6711/site/pod-network-fault.json")
	if got := podprobe.Of(node); got != (podprobe.Fault{Services: true, DNS: true, Firewall: true}) {
		t.Errorf("the fault is %+v", got)
	}
}
