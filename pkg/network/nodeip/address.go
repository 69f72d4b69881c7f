package nodeip

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"strings"
	"time"

	"github.com/vishvananda/netlink"

	"github.com/atollhq/atoll/internal/remedy"
)

// ErrNoAddress means that no network interface has an address that other nodes could reach.
var ErrNoAddress = remedy.Wrap(errors.New("no network interface has an address"), "plug in the network cable, see that the router is on, or set --node-ip")

// Candidate returns the address that the node would use now: --node-ip, else the address on the home uplink, else that
// of the default route, else the first on any LAN interface. A site whose WAN is down has no default route but still
// has a LAN. The virtual IP moves between servers and is never a candidate.
func (t *Tracker) Candidate() (netip.Addr, error) {
	if len(t.cfg.Fixed) > 0 {
		return t.cfg.Fixed[0], nil
	}
	out, hasRoute := DefaultRouteAddress(t.unfit)
	if addr, ok := t.addressAtHome(out); ok {
		return addr, nil
	}
	if hasRoute {
		return out, nil
	}
	links, err := netlink.LinkList()
	if err != nil {
		return netip.Addr{}, fmt.Errorf("list network interfaces: %w", err)
	}
	for _, link := range links {
		if NotLAN(link.Attrs().Name) {
			continue
		}
		if addr, ok := firstAddress(link, t.unfit); ok {
			return addr, nil
		}
	}
	return netip.Addr{}, ErrNoAddress
}

// await polls Candidate, and after a while falls back to the address of the last start. The service does not wait for
// the init system's network target, because a LAN with a slow router may come up long after another uplink.
func (t *Tracker) await(ctx context.Context) (netip.Addr, error) {
	fallbackDue, otherUplinkDue := time.After(fallbackAfter), time.After(otherUplinkAfter)
	_, noHome := t.home()
	tick := time.NewTicker(500 * time.Millisecond)
	defer tick.Stop()
	tryFallback, anyUplink := false, false
	for {
		select {
		case <-ctx.Done():
			return netip.Addr{}, ErrNoAddress
		case <-fallbackDue:
			tryFallback, anyUplink = true, noHome != nil
		case <-otherUplinkDue:
			anyUplink = true
		case <-tick.C:
		}
		addr, err := t.Candidate()
		if err == nil && (anyUplink || t.checkUplink(addr) == nil) {
			return addr, nil
		}
		if err == nil || !tryFallback {
			continue
		}
		tryFallback = false // once
		last, err := t.savedAddress()
		if err == nil {
			err = addFallback(last)
		}
		if err == nil {
			t.onFallback = true
			return last, nil
		}
		t.log.Warn("there is no address to go on with", "err", err)
	}
}

// checkUplink returns an error if addr is not on the home uplink and the node has not used addr before. At the first
// start, the uplink with the default route counts as home.
func (t *Tracker) checkUplink(addr netip.Addr) error {
	if last, err := t.savedAddress(); len(t.cfg.Fixed) > 0 || (err == nil && last == addr) {
		return nil
	}
	at := uplinkOf(addr)
	home, err := t.home()
	if err != nil {
		if out, ok := DefaultRouteAddress(t.unfit); ok && out == addr {
			return nil
		}
		return fmt.Errorf("there is %s on %s, and no router yet", addr, at.name)
	}
	if !home.sameLAN(at) {
		return fmt.Errorf("there is %s on %s, and nothing yet on %s, where this node was before", addr, at.name, home.name)
	}
	return nil
}

// DefaultRouteAddress returns this machine's IPv4 address on a default route, other than those for which except holds.
func DefaultRouteAddress(except func(netip.Addr) bool) (netip.Addr, bool) {
	routes, err := netlink.RouteList(nil, netlink.FAMILY_V4)
	if err != nil {
		return netip.Addr{}, false
	}
	for _, r := range routes {
		if r.Dst != nil {
			if ones, _ := r.Dst.Mask.Size(); ones != 0 { // tunnels capture all traffic with 0.0.0.0/1
				continue
			}
		}
		if src, ok := netip.AddrFromSlice(r.Src.To4()); ok && (except == nil || !except(src)) {
			return src, true
		}
		if link, err := netlink.LinkByIndex(r.LinkIndex); err == nil {
			if addr, ok := firstAddress(link, except); ok {
				return addr, true
			}
		}
	}
	return netip.Addr{}, false
}

func firstAddress(link netlink.Link, except func(netip.Addr) bool) (netip.Addr, bool) {
	addrs, err := netlink.AddrList(link, netlink.FAMILY_V4)
	if err != nil {
		return netip.Addr{}, false
	}
	for _, a := range addrs {
		if addr, ok := netip.AddrFromSlice(a.IP.To4()); ok && addr.IsGlobalUnicast() && (except == nil || !except(addr)) {
			return addr, true
		}
	}
	return netip.Addr{}, false
}

// MTU returns the MTU for pod interfaces: that of the interface with addr, less the overhead of the VXLAN header that
// traffic to another subnet needs. It returns 0 if no interface has addr.
func MTU(addr netip.Addr, overhead int) int {
	links, err := netlink.LinkList()
	if err != nil {
		return 0
	}
	for _, link := range links {
		addrs, err := netlink.AddrList(link, netlink.FAMILY_V4)
		if err != nil {
			continue
		}
		for _, a := range addrs {
			if got, ok := netip.AddrFromSlice(a.IP.To4()); ok && got == addr && link.Attrs().MTU > overhead {
				return link.Attrs().MTU - overhead
			}
		}
	}
	return 0
}

// NotLAN reports whether an interface cannot lead to other nodes: loopback, and the interfaces of pods, virtual
// machines, tunnels and modems.
func NotLAN(name string) bool {
	for _, prefix := range []string{"veth", "flannel", "cni", "docker", "podman", "kube-", "br-", "virbr", "lxc", "lxd", "tun", "wg", "tailscale", "zt", "ppp", "wwan"} {
		if strings.HasPrefix(name, prefix) {
			return true
		}
	}
	return name == "lo" || name == fallbackLink
}
