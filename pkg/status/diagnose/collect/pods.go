package collect

import (
	"context"
	"net"
	"net/netip"
	"slices"
	"sync"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/kubectl/pkg/util/podutils"

	"github.com/atollhq/atoll/internal/contract/diagnose"
)

// podsProbed is more than one, so that a pod that has just ended does not pass for a broken network.
const podsProbed = 3

// probeTargets returns the addresses of a few pods on each node that nothing should keep from answering. A namespace
// with a NetworkPolicy may drop the probe on purpose, so without the list of policies there are no targets.
func probeTargets(ctx context.Context, n Node, pods []corev1.Pod) map[string][]netip.Addr {
	policies, err := get[metav1.PartialObjectMetadataList](ctx, n, "/apis/networking.k8s.io/v1/networkpolicies"+cached, asJSON)
	if err != nil {
		return nil
	}
	targets := map[string][]netip.Addr{}
	for _, pod := range pods {
		guarded := slices.ContainsFunc(policies.Items, func(p metav1.PartialObjectMetadata) bool { return p.Namespace == pod.Namespace })
		ready := podutils.IsPodReady(&pod)
		address, err := netip.ParseAddr(pod.Status.PodIP)
		if node := pod.Spec.NodeName; err == nil && ready && !guarded && !pod.Spec.HostNetwork && pod.DeletionTimestamp == nil &&
			len(targets[node]) < podsProbed {
			targets[node] = append(targets[node], address)
		}
	}
	return targets
}

// reachAny is Silent if every pod is, and empty without pods. No app listens on podPort, so the pod's kernel refuses the
// connection, which proves the path and leaves no line in the app's log.
func reachAny(ctx context.Context, from net.Addr, pods []netip.Addr) (best diagnose.Reach) {
	outcomes := make([]diagnose.Reach, len(pods))
	var wg sync.WaitGroup
	for i, pod := range pods {
		wg.Go(func() { outcomes[i] = reach(ctx, from, netip.AddrPortFrom(pod, podPort).String()) })
	}
	wg.Wait()
	for _, best = range outcomes {
		if best != diagnose.Silent {
			break
		}
	}
	return best
}
