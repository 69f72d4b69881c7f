package report

import (
	"context"
	"net/netip"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/client-go/tools/cache"

	"github.com/atollhq/atoll/internal/contract/diskkey"
	"github.com/atollhq/atoll/internal/retry"
)

const lockedEvery = 10 * time.Second

// watchLocked asks encrypted nodes that are down whether they are locked: such a node has no credentials to say so.
func (b *Nodes) watchLocked(ctx context.Context, nodes cache.Store) {
	for retry.Sleep(ctx, lockedEvery) {
		for _, o := range nodes.List() {
			if n, ok := o.(*corev1.Node); ok && n.Annotations[diskkey.ModeAnnotation] != "" && !NodeOf(n).Ready {
				b.setLocked(n.Name, slices.ContainsFunc(n.Status.Addresses, func(a corev1.NodeAddress) bool {
					addr, err := netip.ParseAddr(a.Address)
					return err == nil && a.Type == corev1.NodeInternalIP && diskkey.Locked(ctx, addr)
				}))
			}
		}
	}
}

func (b *Nodes) setLocked(name string, locked bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if n, ok := b.nodes[name]; ok && !n.Ready && n.Locked != locked {
		n.Locked = locked
		b.nodes[name] = n
		b.changed()
	}
}
