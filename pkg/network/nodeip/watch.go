package nodeip

import (
	"context"
	"fmt"
	"net/netip"
	"time"

	"github.com/vishvananda/netlink"

	"github.com/atollhq/atoll/internal/loop"
	"github.com/atollhq/atoll/internal/remedy"
)

// The poll interval, and how many consecutive polls must agree. DHCP clients remove the old address a moment before
// they add the new one, and a node with a second uplink must not leave its LAN because a switch reboots.
const (
	pollInterval    = time.Second
	pollsToFollow   = 3  // a new address on the same interface, with the default route
	pollsToMove     = 60 // any other address
	pollsToFallback = int(fallbackAfter / pollInterval)
)

// observation is the result of one poll of the machine's addresses.
type observation struct {
	link    int        // the interface of the LAN that has the node's address; 0 when none has
	next    netip.Addr // a replacement, or the home uplink's address while the node is away; may be zero
	follows bool       // next is on the interface that had the node IP, and has the default route
}

// action is what the tracker does after a poll.
type action string

const (
	stay          action = "stay"
	useFallback   action = "add the fallback address"
	leaveFallback action = "remove the fallback address"
	restart       action = "start again"
)

// watch turns a sequence of observations into actions. It does no I/O.
type watch struct {
	link       int  // the interface that has or had the node's address
	onFallback bool // the node IP is on the fallback interface
	next       netip.Addr
	polls      int // consecutive polls with the same next, or with no address
}

func (w *watch) decide(v observation) action {
	if v.link != 0 {
		w.link = v.link
		if w.onFallback {
			w.onFallback = false
			return leaveFallback
		}
		if !v.next.IsValid() {
			w.next, w.polls = netip.Addr{}, 0
			return stay
		}
	}
	if v.next != w.next {
		w.next, w.polls = v.next, 0
	}
	w.polls++
	switch {
	case !v.next.IsValid():
		if w.onFallback || w.polls < pollsToFallback {
			return stay
		}
		w.onFallback = true
		return useFallback
	case v.follows && w.polls >= pollsToFollow, w.polls >= pollsToMove:
		return restart
	}
	return stay
}

// observe finds the interface that has the node IP; last is the one that had it before. An address on another interface
// counts only if it has the default route, because a tunnel is not a LAN.
func (t *Tracker) observe(last int) (v observation, err error) {
	addrs, err := netlink.AddrList(nil, netlink.FAMILY_V4)
	if err != nil {
		return v, fmt.Errorf("list the addresses of this machine: %w", err)
	}
	links := map[netip.Addr]int{}
	var sibling netip.Addr
	for _, a := range addrs {
		addr, ok := netip.AddrFromSlice(a.IP.To4())
		if !ok || a.Label == fallbackLink || (t.unfit(addr) && addr != t.addr) {
			continue
		}
		if links[addr] = a.LinkIndex; a.LinkIndex == last && !sibling.IsValid() {
			sibling = addr
		}
	}
	if v.link = links[t.addr]; v.link != 0 {
		if home, err := netlink.LinkByName(t.awayFrom); t.awayFrom != "" && err == nil {
			v.next, _ = firstAddress(home, t.unfit)
		}
		return v, nil
	}
	if out, ok := DefaultRouteAddress(t.unfit); ok {
		return observation{next: out, follows: links[out] == last}, nil
	}
	return observation{next: sibling}, nil
}

// Watch follows the machine's addresses until ctx ends, and then returns nil. It returns an error, which says why, when
// the process must restart with another address.
func (t *Tracker) Watch(ctx context.Context) error {
	var w watch
	for range loop.Every(ctx, pollInterval) {
		if err := t.poll(&w); err != nil {
			return err
		}
		repaired, fault := t.repairFallback(t.onFallback || w.onFallback)
		if t.cfg.Report != nil {
			t.cfg.Report(repaired, fault)
		}
	}
	return nil
}

// poll observes the addresses once and acts on the result. An error means that the process must restart.
func (t *Tracker) poll(w *watch) error {
	if t.onFallback { // the components were configured for the fallback interface
		addr, err := t.Candidate()
		if w.decide(observation{next: addr, follows: err == nil && t.checkUplink(addr) == nil}) == restart {
			t.saveAddress(addr)
			return fmt.Errorf("the network is back, with the address %s", addr)
		}
		return nil
	}
	v, err := t.observe(w.link)
	if err != nil { // for example, the addresses changed during the listing
		return nil //nolint:nilerr // the next poll retries
	}
	switch w.decide(v) {
	case stay:
	case useFallback:
		t.log.Warn("the network is gone; going on with the address on an interface that leads nowhere", "address", t.addr, "interface", fallbackLink)
		err = addFallback(t.addr)
	case leaveFallback:
		t.log.Info("the network is back", "address", t.addr)
		err = removeFallback()
	case restart:
		t.saveAddress(v.next) // or the next start would wait for the home uplink
		return fmt.Errorf("the address of this machine was %s and is %s", t.addr, v.next)
	}
	if err != nil {
		t.log.Warn("the interface for a time without network", "interface", fallbackLink, "err", err)
	}
	return nil
}

// Problems reports a node IP that no interface has.
func (t *Tracker) Problems() []error {
	if v, err := t.observe(0); err != nil || v.link != 0 {
		return nil
	}
	if len(t.cfg.Fixed) > 0 {
		return []error{remedy.Wrap(fmt.Errorf("no network interface has the address of this node, %s", t.addr),
			"give it to this machine again, or set --node-ip to the address that the machine has now")}
	}
	return []error{remedy.Wrap(fmt.Errorf("no network interface has the address of this node: it goes on by itself with its last one, %s", t.addr),
		"%s; when the network gives another address, atoll starts again with that by itself", remedy.Of(ErrNoAddress))}
}
