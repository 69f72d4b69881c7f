// Package liveness supplies failover with evidence about the site's nodes, from the datastore, the LAN and Node
// objects.
package liveness

import (
	"context"
	"log/slog"
	"net/netip"
	"slices"
	"time"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/labels"
	corelisters "k8s.io/client-go/listers/core/v1"

	"github.com/atollhq/atoll/internal/contract/diskkey"
	"github.com/atollhq/atoll/pkg/formation"
	"github.com/atollhq/atoll/pkg/formation/members"
	"github.com/atollhq/atoll/pkg/network/vip"
	"github.com/atollhq/atoll/pkg/node/registration"
)

// Members reads the datastore's membership, as members.Keeper does.
type Members interface {
	Members(context.Context) ([]*etcdserverpb.Member, error)
	Boxes(context.Context) (map[uint64]string, error)
	Has(ctx context.Context, fingerprint string) (bool, error)
}

// Checker assesses nodes from the view of one server.
type Checker struct {
	Node      string
	Address   netip.Addr
	Members   Members
	Leads     func() bool
	LastHeard func(memberID uint64) (ago time.Duration, known bool)
	Nodes     corelisters.NodeLister
	Synced    func() bool // whether Nodes is filled
	LAN       *vip.Interface
	Log       *slog.Logger
}

// Heard returns how long ago the datastore's leader, which must be this server, heard from the member on a node.
func (c Checker) Heard(node *corev1.Node) (ago time.Duration, known bool) {
	if node.Name == c.Node {
		return 0, true
	}
	if !c.Leads() { // every second on every server, and only the leader knows
		return 0, false
	}
	ctx, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	fingerprints, err := c.Members.Boxes(ctx)
	if err != nil {
		return 0, false
	}
	for id, fingerprint := range fingerprints {
		if fingerprint != "" && fingerprint == node.Annotations[members.BoxAnnotation] {
			return c.LastHeard(id)
		}
	}
	return 0, false
}

// Removed reports whether a Node is that of a server which is no longer a member. Only the leader's list is current.
func (c Checker) Removed(node *corev1.Node) bool {
	fingerprint := node.Annotations[members.BoxAnnotation]
	if fingerprint == "" || !c.Leads() {
		return false
	}
	ctx, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	member, err := c.Members.Has(ctx, fingerprint)
	return err == nil && !member
}

// probePace sends three frames in a third of a second, because failover needs the result within one second.
func probePace() vip.Pace {
	return vip.Pace{Between: 100 * time.Millisecond, After: 150 * time.Millisecond}
}

// Answers probes a machine at the link layer. A machine that cannot be probed counts as alive: this machine, one in
// another subnet, or any machine while the local interface fails. A locked node counts as dead.
func (c Checker) Answers(ctx context.Context, addr netip.Addr) bool {
	if addr == c.Address {
		return true
	}
	subnet, _, err := c.LAN.Subnet()
	if err != nil || !subnet.Contains(addr) {
		c.Log.Debug("a node cannot be asked on the LAN", "address", addr, "subnet", subnet, "err", err)
		return true
	}
	yes, err := c.LAN.Ask(ctx, addr, probePace())
	if err != nil {
		c.Log.Debug("a node was not asked on the LAN", "address", addr, "err", err)
	}
	return err != nil || (yes && !c.locked(ctx, addr))
}

// locked reports whether an encrypted node has booted without unlocking its disk. Such a node runs no pods, and may
// answer on the LAN for days. Its answer is as unauthenticated as the link-layer probe.
func (c Checker) locked(ctx context.Context, addr netip.Addr) bool {
	nodes, _ := c.Nodes.List(labels.Everything()) // listers do not fail
	address := corev1.NodeAddress{Type: corev1.NodeInternalIP, Address: addr.String()}
	return slices.ContainsFunc(nodes, func(n *corev1.Node) bool {
		return n.Annotations[diskkey.ModeAnnotation] != "" && slices.Contains(n.Status.Addresses, address)
	}) && diskkey.Locked(ctx, addr)
}

// Alone reports whether the other servers lack a majority without this one. Servers that are not Ready do not count,
// which errs towards keeping pods where they are.
func (c Checker) Alone() bool {
	if !c.Synced() {
		return false
	}
	list, err := c.Nodes.List(labels.Everything())
	if err != nil {
		return false
	}
	ready := readyServers(list, c.Node)
	ctx, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	voters, err := c.Members.Members(ctx)
	if err != nil {
		return false
	}
	count, others := 0, 0
	for _, m := range voters {
		if m.IsLearner {
			continue
		}
		count++
		if ready[formation.BoxOf(m.PeerURLs)] {
			others++
		}
	}
	return count > 0 && others < count/2+1
}

// readyServers reports, by fingerprint, whether each server other than self has a Ready Node. A renamed server has two
// Node objects, one of which never becomes Ready again.
func readyServers(nodes []*corev1.Node, self string) map[string]bool {
	ready, own := map[string]bool{}, ""
	for _, node := range nodes {
		fingerprint := node.Annotations[members.BoxAnnotation]
		if node.Name == self {
			own = fingerprint
		}
		ready[fingerprint] = ready[fingerprint] || registration.Ready(node)
	}
	delete(ready, own)
	delete(ready, "") // agents
	return ready
}
