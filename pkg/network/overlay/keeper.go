package overlay

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"time"

	"github.com/flannel-io/flannel/pkg/ip"
	"github.com/flannel-io/flannel/pkg/lease"
	"github.com/flannel-io/flannel/pkg/subnet"
	"github.com/vishvananda/netlink"
)

// lookEvery is how often the routes are looked at while something changes or is wrong.
const lookEvery = 500 * time.Millisecond

// quietEvery applies otherwise, for the tunnel's neighbour and FDB entries, whose changes nobody reports.
const quietEvery = 5 * time.Second

// claimEvery bounds how often this node writes again where it is, when another machine of its name does the same.
const claimEvery = 5 * time.Second

// keeper stands between flannel and its watch of the nodes. flannel writes a route when it hears of a node, and never again; but the kernel forgets
// all routes through an interface that is down for a moment or has no address, as when a switch is started again, and some programs that set up
// interfaces remove the routes that they do not know. The keeper then tells flannel of those nodes once more. And flannel says once where this node is: a machine
// that had its name before, and comes back, says for a moment that it is there.
type keeper struct {
	subnet.Manager
	backend string
	link    net.Interface // for traffic between nodes
	gone    func(error)
	log     *slog.Logger
	report  func(repaired []string, fault error) // may be nil
	routed  map[ip.IP4Net]bool                   // whether a route that has existed is there now
	changed <-chan struct{}                      // signalled by Overlay.LinksChanged
	faulty  bool                                 // the last look has not found every route sound

	attrs   *lease.LeaseAttrs // what flannel says of this node
	pods    ip.IP4Net         // of this node
	doubted bool              // somebody has written where this node is
	claimed time.Time
}

// AcquireLease implements subnet.Manager. flannel calls it once, before it watches the nodes.
func (k *keeper) AcquireLease(ctx context.Context, attrs *lease.LeaseAttrs) (*lease.Lease, error) {
	l, err := k.Manager.AcquireLease(ctx, attrs)
	if err == nil {
		k.attrs, k.pods = attrs, l.Subnet
	}
	return l, err
}

// claim writes where this node is, if something else is written there.
func (k *keeper) claim(ctx context.Context) {
	if !k.doubted || time.Since(k.claimed) < claimEvery {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	_, err := k.Manager.AcquireLease(ctx, k.attrs)
	k.doubted, k.claimed = err != nil, time.Now()
}

// WatchLeases implements subnet.Manager. It closes out when ctx ends, as flannel expects.
func (k *keeper) WatchLeases(ctx context.Context, out chan []lease.LeaseWatchResult) error {
	in := make(chan []lease.LeaseWatchResult)
	go func() { _ = k.Manager.WatchLeases(ctx, in) }() // closes in when ctx ends
	defer close(out)
	defer func() {
		for range in { //nolint:revive // until it is closed: its sender waits for nothing else
		}
	}()
	nodes := map[ip.IP4Net]lease.Lease{}
	k.routed = map[ip.IP4Net]bool{}
	tick := time.NewTicker(lookEvery)
	defer tick.Stop()
	quiet := false
	hurry := func() {
		if quiet { // a reset at every change could put off the look for ever
			tick.Reset(lookEvery)
		}
		quiet = false
	}
	for {
		var news []lease.LeaseWatchResult
		select {
		case <-ctx.Done():
			return nil
		case news = <-in:
			k.note(nodes, news)
			hurry()
		case <-k.changed:
			hurry()
		case <-tick.C:
			if now, err := netlink.LinkByName(k.link.Name); errors.As(err, new(netlink.LinkNotFoundError)) || (err == nil && now.Attrs().Index != k.link.Index) {
				k.gone(fmt.Errorf("the network card %s was taken away", k.link.Name))
				return nil
			}
			k.claim(ctx)
			if lost := k.lost(nodes); len(lost) > 0 {
				k.log.Debug("routes to other nodes were gone, and are written again", "nodes", len(lost))
				news = []lease.LeaseWatchResult{{Events: lost}}
			}
			quiet = !k.faulty && !k.doubted
			if quiet {
				tick.Reset(quietEvery)
			} else {
				tick.Reset(lookEvery)
			}
		}
		if len(news) == 0 {
			continue
		}
		select {
		case out <- news:
		case <-ctx.Done():
			return nil
		}
	}
}

// note remembers the other nodes that flannel makes routes to.
func (k *keeper) note(nodes map[ip.IP4Net]lease.Lease, news []lease.LeaseWatchResult) {
	for _, result := range news {
		for _, e := range result.Events {
			if e.Lease.Subnet == k.pods {
				k.doubted = k.doubted || e.Type == lease.EventAdded
				continue
			}
			delete(nodes, e.Lease.Subnet)
			delete(k.routed, e.Lease.Subnet)
			if e.Type == lease.EventAdded && e.Lease.Attrs.BackendType == k.backend {
				nodes[e.Lease.Subnet] = e.Lease
			}
		}
	}
}

// lost returns the nodes to which there is no route, or another than flannel would write now.
func (k *keeper) lost(nodes map[ip.IP4Net]lease.Lease) (events []lease.Event) {
	via := map[string]net.IP{}
	// Each local pod has a route too, so a list of all would be much garbage.
	err := netlink.RouteListFilteredIter(netlink.FAMILY_V4, &netlink.Route{}, 0, func(r netlink.Route) bool {
		if r.Dst != nil {
			via[r.Dst.String()] = r.Gw
		}
		return true
	})
	k.faulty = err != nil
	if err != nil { // such as routes that changed meanwhile: the next look tells
		return nil
	}
	var repaired []string
	var fault error
	for pods, node := range nodes {
		want := node.Attrs.PublicIP.ToIP()
		direct, err := ip.DirectRouting(want)
		if err != nil { // no way there at all: the network is away
			continue
		}
		tunnelled := !direct && k.backend == "vxlan"
		if tunnelled {
			want = pods.IP.ToIP()
		}
		sound := want.Equal(via[pods.ToIPNet().String()]) && (!tunnelled || tunnelLeadsTo(node))
		was, existed := k.routed[pods]
		if sound || existed {
			k.routed[pods] = sound
		}
		if sound && existed && !was {
			repaired = append(repaired, "the route to "+pods.String())
		}
		if !sound {
			k.faulty = true
			fault = fmt.Errorf("the route to %s on the node at %s is missing", pods, node.Attrs.PublicIP)
			events = append(events, lease.Event{Type: lease.EventAdded, Lease: node})
		}
	}
	if k.report != nil {
		k.report(repaired, fault)
	}
	return events
}
