package nodeip

import (
	"net/netip"

	"github.com/vishvananda/netlink"
)

// Subnet returns the network of the interface that has addr, or the zero value.
func Subnet(addr netip.Addr) netip.Prefix { return uplinkOf(addr).addr.Masked() }

// DefaultGateway returns the router of the LAN.
func DefaultGateway() (string, bool) {
	routes, err := netlink.RouteList(nil, netlink.FAMILY_V4)
	if err != nil {
		return "", false
	}
	for _, r := range routes {
		if (r.Dst == nil || r.Dst.IP.IsUnspecified()) && len(r.Gw) > 0 && !r.Gw.IsUnspecified() {
			return r.Gw.String(), true
		}
	}
	return "", false
}
