package clusterdns

import (
	"context"
	"slices"

	corev1 "k8s.io/api/core/v1"

	"github.com/atollhq/atoll/internal/retry"
	"github.com/atollhq/atoll/internal/run"
)

// AwaitOverlay returns when the node can answer the pods of other nodes. After a reboot the DNS server runs a second
// before the routes exist, and each lost reply costs its client a timeout. A node that is alone does not wait.
func AwaitOverlay(ctx context.Context, components func() []run.Status, nodes func() []*corev1.Node) {
	ctx, cancel := context.WithTimeout(ctx, syncPatience)
	defer cancel()
	for len(nodes()) != 1 {
		ready := slices.ContainsFunc(components(), func(s run.Status) bool { return s.Name == "overlay" && s.State == run.Ready })
		if !retry.Sleep(ctx, 2*syncPoll) || ready { // flannel writes its routes just after it is ready
			return
		}
	}
}
