package nodeip

import (
	"net/netip"
	"slices"

	"github.com/vishvananda/netlink"
)

// unfit reports whether an address must never become the node IP. A virtual IP moves between servers, and a further
// network would then carry the API and the pods' traffic.
func (t *Tracker) unfit(addr netip.Addr) bool {
	return slices.Contains(t.cfg.VIPs(), addr) || (t.cfg.Networks != nil && t.cfg.Networks().Contain(addr))
}

// NotMainLAN is NotLAN that also holds for the interfaces of further networks, on which discovery must not probe.
func (t *Tracker) NotMainLAN(name string) bool {
	if NotLAN(name) {
		return true
	}
	if t.cfg.Networks == nil || len(t.cfg.Networks()) == 0 || uplinkOf(t.addr).name == name {
		return false
	}
	link, err := netlink.LinkByName(name)
	if err != nil {
		return false
	}
	_, further := firstAddress(link, func(addr netip.Addr) bool { return !t.cfg.Networks().Contain(addr) })
	return further
}
