package nodeip

import (
	"fmt"
	"net/netip"
	"os"

	"github.com/vishvananda/netlink"

	"github.com/atollhq/atoll/internal/atomicfile"
)

// uplink is an interface with its address. A node's home uplink is the one on the LAN where it first started. While
// that is down the node uses another, such as a modem, and it returns later because the other nodes are on the LAN.
type uplink struct {
	name string
	addr netip.Prefix // includes the host bits
}

// sameLAN reports whether two uplinks lead to the same network. Interfaces get renamed and cables get moved.
func (l uplink) sameLAN(other uplink) bool {
	return l.name == other.name || other.addr.Contains(l.addr.Addr())
}

func (t *Tracker) home() (l uplink, err error) {
	text, err := os.ReadFile(t.cfg.HomeFile)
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

// saveHome records the current uplink as home, unless the home is another interface that still exists.
func (t *Tracker) saveHome(at uplink) {
	if home, err := t.home(); err == nil && !home.sameLAN(at) {
		if _, err := netlink.LinkByName(home.name); err == nil {
			t.awayFrom = home.name
			return
		}
	}
	if _, err := atomicfile.WriteIfChanged(t.cfg.HomeFile, fmt.Appendln(nil, at.name, at.addr), 0o600); err != nil {
		t.log.Warn("the node's interface is not remembered", "err", err)
	}
}

// addressAtHome returns the current address of the home uplink: preferred, if that is on the home LAN.
func (t *Tracker) addressAtHome(preferred netip.Addr) (netip.Addr, bool) {
	home, err := t.home()
	if err != nil {
		return netip.Addr{}, false
	}
	if preferred.IsValid() && home.sameLAN(uplinkOf(preferred)) {
		return preferred, true
	}
	link, err := netlink.LinkByName(home.name)
	if err != nil {
		return netip.Addr{}, false
	}
	return firstAddress(link, t.unfit)
}

// uplinkOf returns the interface that has addr, or the zero value.
func uplinkOf(addr netip.Addr) uplink {
	links, err := netlink.LinkList()
	if err != nil {
		return uplink{}
	}
	for _, link := range links {
		addrs, err := netlink.AddrList(link, netlink.FAMILY_V4)
		if err != nil {
			continue
		}
		for _, a := range addrs {
			if ones, _ := a.Mask.Size(); a.IP.Equal(addr.AsSlice()) {
				return uplink{link.Attrs().Name, netip.PrefixFrom(addr, ones)}
			}
		}
	}
	return uplink{}
}
