package sitectl

import (
	"context"
	"net"
	"net/netip"
	"slices"
	"sync"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// nodesFreshFor bounds how often a stranger on the LAN can cause a list of the nodes.
const nodesFreshFor = 10 * time.Second

// nodeAddresses is filled on demand, because a watch would carry every status update of the nodes.
type nodeAddresses struct {
	mu     sync.Mutex
	all    []string
	listed time.Time
}

// isInside keeps the LAN out. The listener's address is not enough: Linux accepts a packet for any of its addresses on any
// interface. Other nodes come with their LAN address, or from another subnet with one in the pod network.
func (m *importer) isInside(ctx context.Context, source netip.Addr) bool {
	return m.cfg.PodNetwork.Contains(source) || isOwn(source) || m.isNode(ctx, source)
}

func isOwn(source netip.Addr) bool {
	own, _ := net.InterfaceAddrs() // without the list, this node counts only by its Node object
	return slices.ContainsFunc(own, func(a net.Addr) bool {
		p, err := netip.ParsePrefix(a.String())
		return err == nil && p.Addr() == source
	})
}

func (m *importer) isNode(ctx context.Context, source netip.Addr) bool {
	n := &m.nodes
	n.mu.Lock()
	defer n.mu.Unlock()
	if time.Since(n.listed) > nodesFreshFor {
		ctx, cancel := context.WithTimeout(ctx, time.Second)
		defer cancel()
		n.listed = time.Now()
		if list, err := m.view.core.Nodes().List(ctx, metav1.ListOptions{ResourceVersion: "0"}); err == nil { // else the last list holds
			n.all = nil
			for _, node := range list.Items {
				for _, a := range node.Status.Addresses {
					if a.Type == corev1.NodeInternalIP {
						n.all = append(n.all, a.Address)
					}
				}
			}
		}
	}
	return slices.Contains(n.all, source.String())
}
