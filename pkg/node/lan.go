package node

import (
	"context"
	"fmt"
	"net/netip"
	"time"

	"github.com/vishvananda/netlink"

	"github.com/atollhq/atoll/pkg/remedy"
	"github.com/atollhq/atoll/pkg/run"
)

// A new router or a DHCP server that forgot its leases gives a box another address while atoll runs. The address is in certificates, in objects of
// the API, and in the settings of most parts, of which upstream's can not be started twice in a process. So the process starts again: pods do not
// notice, and servers of a site know each other by key.

// How often the LAN is looked at, and how many looks in a row something must have been so. DHCP clients take the old address away a moment before
// they put the new one there; and a machine with a second line shall not leave its LAN because a switch is started again.
const (
	lanLook       = time.Second
	looksToFollow = 3  // a new address on the same interface, with the default route
	looksToMove   = 60 // any other address
	looksToStay   = int(standInAfter / lanLook)
)

// lanView is one look at the addresses of this machine.
type lanView struct {
	link    int        // the interface of the LAN that has the node's address; 0 when none has
	next    netip.Addr // what may have come in its place, or is at home while the node is elsewhere; zero when nothing is
	follows bool       // next is on the interface that had the node's address, and leads to the outside
}

// lanStep is what is to be done after a look.
type lanStep string

const (
	lanStay      lanStep = "stay"
	lanStandIn   lanStep = "add the fallback address"
	lanBack      lanStep = "remove the fallback address"
	lanElsewhere lanStep = "start again"
)

// lanWatch decides by what it has seen.
type lanWatch struct {
	link    int  // the interface that has or had the node's address
	standIn bool // the address is on the stand-in meanwhile
	next    netip.Addr
	looks   int // in a row with the same next, or without any address
}

func (w *lanWatch) see(v lanView) lanStep {
	if v.link != 0 {
		w.link = v.link
		if w.standIn {
			w.standIn = false
			return lanBack
		}
		if !v.next.IsValid() {
			w.next, w.looks = netip.Addr{}, 0
			return lanStay
		}
	}
	if v.next != w.next {
		w.next, w.looks = v.next, 0
	}
	w.looks++
	switch {
	case !v.next.IsValid():
		if w.standIn || w.looks < looksToStay {
			return lanStay
		}
		w.standIn = true
		return lanStandIn
	case v.follows && w.looks >= looksToFollow, w.looks >= looksToMove:
		return lanElsewhere
	}
	return lanStay
}

// lookAtLAN looks where the node's address is; last is the interface that had it before. An address of another interface counts only when it leads to
// the outside: a tunnel of somebody's is no LAN.
func (n *Node) lookAtLAN(last int) (v lanView, err error) {
	addrs, err := netlink.AddrList(nil, netlink.FAMILY_V4)
	if err != nil {
		return v, fmt.Errorf("list the addresses of this machine: %w", err)
	}
	links := map[netip.Addr]int{}
	var beside netip.Addr
	for _, a := range addrs {
		addr, ok := netip.AddrFromSlice(a.IP.To4())
		if !ok || a.Label == standInLink || addr == n.vip.Get() {
			continue
		}
		if links[addr] = a.LinkIndex; a.LinkIndex == last && !beside.IsValid() {
			beside = addr
		}
	}
	if v.link = links[n.addr]; v.link != 0 {
		if home, err := netlink.LinkByName(n.awayFrom); n.awayFrom != "" && err == nil {
			v.next, _ = firstAddress(home, n.vip.Get())
		}
		return v, nil
	}
	if out, ok := addressOfDefaultRoute(n.vip.Get()); ok {
		return lanView{next: out, follows: links[out] == last}, nil
	}
	return lanView{next: beside}, nil
}

// addLANWatch adds what notices that the node's address is not that of the machine any more. One that the owner has set is not ours to change.
func (n *Node) addLANWatch() {
	n.trouble(n.lanTrouble)
	if len(n.cfg.NodeIP) > 0 {
		return
	}
	n.group.Add(run.Func("lan", func(ctx context.Context, ready func()) error {
		ready()
		var w lanWatch
		tick := time.NewTicker(lanLook)
		defer tick.Stop()
		for {
			select {
			case <-ctx.Done():
				return nil
			case <-tick.C:
			}
			if err := n.followLAN(&w); err != nil {
				return err
			}
		}
	}))
}

// followLAN looks once and does what is to be done. An error tells that the process has to start again.
func (n *Node) followLAN(w *lanWatch) error {
	if n.standIn { // the parts were set up for the stand-in
		addr, err := n.nodeAddress()
		if w.see(lanView{next: addr, follows: err == nil && n.onOtherLine(addr) == nil}) == lanElsewhere {
			n.rememberAddress(addr)
			return fmt.Errorf("%w: the network is back, with the address %s", errAgain, addr)
		}
		return nil
	}
	v, err := n.lookAtLAN(w.link)
	if err != nil { // such as addresses that changed meanwhile
		return nil //nolint:nilerr // the next look tells
	}
	switch w.see(v) {
	case lanStay:
	case lanStandIn:
		n.log.Warn("the network is gone; going on with the address on an interface that leads nowhere", "address", n.addr, "interface", standInLink)
		err = putStandIn(n.addr)
	case lanBack:
		n.log.Info("the network is back", "address", n.addr)
		err = dropStandIn()
	case lanElsewhere:
		n.rememberAddress(v.next) // or the next start would wait for the home line
		return fmt.Errorf("%w: the address of this machine was %s and is %s", errAgain, n.addr, v.next)
	}
	if err != nil {
		n.log.Warn("the interface for a time without network", "interface", standInLink, "err", err)
	}
	return nil
}

// lanTrouble tells when the node has an address that the machine has not.
func (n *Node) lanTrouble() []error {
	if v, err := n.lookAtLAN(0); err != nil || v.link != 0 {
		return nil
	}
	if len(n.cfg.NodeIP) > 0 {
		return []error{remedy.Wrap(fmt.Errorf("no network interface has the address of this node, %s", n.addr),
			"give it to this machine again, or set --node-ip to the address that the machine has now")}
	}
	return []error{remedy.Wrap(fmt.Errorf("no network interface has the address of this node: it goes on by itself with its last one, %s", n.addr),
		"%s; when the network gives another address, atoll starts again with that by itself", remedy.Of(errNoAddress))}
}
