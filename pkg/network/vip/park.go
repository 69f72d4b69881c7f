package vip

import (
	"errors"
	"net/netip"
	"slices"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
)

// assign adds or renews an address: on lan while lan is connected, and otherwise on the loopback interface, where local
// clients still reach the address. NetworkManager regards an idle interface that gains an address as configured by
// another program, and never runs DHCP there again.
func (i *Interface) assign(lan netlink.Link, a *netlink.Addr) error {
	lan, err := netlink.LinkByIndex(lan.Attrs().Index) // for the current flags
	if err != nil {
		return err
	}
	to, from := lan, netlink.Link(&netlink.Device{LinkAttrs: netlink.LinkAttrs{Index: 1, Name: "lo"}})
	if !i.connected(lan, toAddr(a.IP)) {
		to, from, a.Scope = from, to, unix.RT_SCOPE_HOST
	}
	if err := netlink.AddrReplace(to, a); err != nil {
		return err
	}
	err = netlink.AddrDel(from, &netlink.Addr{IPNet: a.IPNet})
	if errors.Is(err, unix.EADDRNOTAVAIL) {
		return nil
	}
	return err
}

// connected reports whether lan has a carrier and an address from the host. The carrier goes seconds before the
// address does, so no renewal races with NetworkManager when a cable is pulled.
func (i *Interface) connected(lan netlink.Link, virtual netip.Addr) bool {
	if lan.Attrs().RawFlags&unix.IFF_LOWER_UP == 0 {
		return false
	}
	addrs, err := netlink.AddrList(lan, family(virtual))
	if err != nil { // the addresses changed during the listing
		addrs, _ = netlink.AddrList(lan, family(virtual)) // the next renewal corrects a wrong answer
	}
	return slices.ContainsFunc(addrs, func(a netlink.Addr) bool { return !prefixOf(a).IsSingleIP() || toAddr(a.IP) == i.node() })
}
