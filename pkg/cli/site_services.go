package cli

import (
	"context"
	"fmt"
	"net/netip"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	corev1client "k8s.io/client-go/kubernetes/typed/core/v1"

	"github.com/atollhq/atoll/fleet/agent"
	"github.com/atollhq/atoll/pkg/config"
	"github.com/atollhq/atoll/pkg/network/cni"
)

// siteServices lets imported Services listen where the node's DNS does: on its own address in the pod network.
func siteServices(cfg config.Config, nodes corev1client.NodeInterface, name string, audit func(string, ...any)) *agent.Services {
	return &agent.Services{PodNetwork: cfg.ClusterCIDR, Audit: audit, Address: func(ctx context.Context) (netip.Addr, error) {
		node, err := nodes.Get(ctx, name, metav1.GetOptions{})
		if err != nil {
			return netip.Addr{}, err
		}
		cidr, err := netip.ParsePrefix(node.Spec.PodCIDR)
		if err != nil {
			return netip.Addr{}, fmt.Errorf("node %s has no pod range yet", name)
		}
		return cni.Gateway(cidr), nil
	}}
}
