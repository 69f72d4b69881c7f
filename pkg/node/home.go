package node

import (
	"fmt"
	"net/netip"
	"os"

	"github.com/vishvananda/netlink"

	"github.com/atollhq/atoll/pkg/atomicfile"
)

// line is an interface of this machine with its address. A node has a home line, that of the LAN on which it has begun. While that is dead it goes on with
// another one, such as a modem; but the other boxes of the site are at home, so it goes back there.
type line struct {
	name string
	addr netip.Prefix // with the bits of the host
}

// sameLAN tells whether another line leads to where this one does: an interface may get another name, and a cable another socket.
func (l line) sameLAN(other line) bool {
	return l.name == other.name || other.addr.Contains(l.addr.Addr())
}

func (n *Node) home() (l line, err error) {
	text, err := os.ReadFile(n.paths.HomeUplink)
	if err != nil {
		return l, err
	}
	var addr string
	if _, err := fmt.Sscan(string(text), &l.name, &addr); err != nil {
		return l, err
	}
	l.addr, err = netip.ParsePrefix(addr)
	return l, err
}

// rememberHome is told where the node is. That is its home unless it has one elsewhere, on an interface that is still there.
func (n *Node) rememberHome(at line) {
	if home, err := n.home(); err == nil && !home.sameLAN(at) {
		if _, err := netlink.LinkByName(home.name); err == nil {
			n.awayFrom = home.name
			return
		}
	}
	if _, err := atomicfile.WriteIfChanged(n.paths.HomeUplink, fmt.Appendln(nil, at.name, at.addr), 0o600); err != nil {
		n.log.Warn("the node's interface is not remembered", "err", err)
	}
}

// addressAtHome returns the address that the home line has now: the preferred one if that is there.
func (n *Node) addressAtHome(preferred netip.Addr) (netip.Addr, bool) {
	home, err := n.home()
	if err != nil {
		return netip.Addr{}, false
	}
	if preferred.IsValid() && home.sameLAN(lineOf(preferred)) {
		return preferred, true
	}
	link, err := netlink.LinkByName(home.name)
	if err != nil {
		return netip.Addr{}, false
	}
	return firstAddress(link, n.vip.Get())
}

// lineOf returns the interface that has an address; the zero value when none has.
func lineOf(addr netip.Addr) line {
	links, err := netlink.LinkList()
	if err != nil {
		return line{}
	}
	for _, link := range links {
		addrs, err := netlink.AddrList(link, netlink.FAMILY_V4)
		if err != nil {
			continue
		}
		for _, a := range addrs {
			if ones, _ := a.Mask.Size(); a.IP.Equal(addr.AsSlice()) {
				return line{link.Attrs().Name, netip.PrefixFrom(addr, ones)}
			}
		}
	}
	return line{}
}
