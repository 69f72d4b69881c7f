package hostnet

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"slices"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
)

// serviceRouteMetric marks the route for atoll-killall.sh, since BusyBox's ip cannot select routes by protocol.
const serviceRouteMetric = 1043

// serviceRoute lets the host's processes reach Services without a default route: the kernel needs some route before
// kube-proxy's rules see a packet.
//
// The route is in the table "default", which the kernel consults after "main". In "main" it would take the replies to
// clients that are behind the router and happen to have addresses in the Service range. It is not on lo, because the
// kernel would deliver packets that match no Service to the node's own ports.
func serviceRoute(services netip.Prefix, nodeIP netip.Addr) repairFunc {
	dst := &net.IPNet{IP: services.Masked().Addr().AsSlice(), Mask: net.CIDRMask(services.Bits(), 32)}
	previousLink := 0 // adding the route at the start, or when the address returns or moves, is no repair
	return func(context.Context) ([]string, error) {
		link, err := linkWith(nodeIP)
		if err != nil {
			return nil, err
		}
		if link == 0 {
			previousLink = 0
			return nil, nil
		}
		want := netlink.Route{
			Dst: dst, LinkIndex: link, Src: nodeIP.AsSlice(), Scope: netlink.SCOPE_LINK,
			Table: unix.RT_TABLE_DEFAULT, Priority: serviceRouteMetric,
		}
		// Adding comes first, because only a change may count as a repair.
		err = netlink.RouteAdd(&want)
		if errors.Is(err, unix.EEXIST) {
			if hasRoute(&want) {
				previousLink = link
				return nil, nil
			}
			err = netlink.RouteReplace(&want)
		}
		var r result
		if err != nil || previousLink == link {
			r.add("the route to "+services.String(), err)
		}
		if err == nil {
			previousLink = link
		}
		return r.repaired, r.fault
	}
}

// linkWith returns the index of the link that has addr and is up, or 0.
func linkWith(addr netip.Addr) (int, error) {
	addrs, err := netlink.AddrList(nil, netlink.FAMILY_V4)
	i := slices.IndexFunc(addrs, func(a netlink.Addr) bool { return toAddr(a.IP) == addr })
	if i < 0 {
		return 0, err
	}
	link, err := netlink.LinkByIndex(addrs[i].LinkIndex)
	if err != nil || link.Attrs().Flags&net.FlagUp == 0 {
		return 0, err
	}
	return link.Attrs().Index, nil
}

// hasRoute searches all tables, because a kernel without policy routing puts every route into "main".
func hasRoute(want *netlink.Route) bool {
	anyTable := *want
	anyTable.Table = unix.RT_TABLE_UNSPEC
	const fields = netlink.RT_FILTER_TABLE | netlink.RT_FILTER_DST | netlink.RT_FILTER_OIF | netlink.RT_FILTER_SRC
	found, _ := netlink.RouteListFiltered(netlink.FAMILY_V4, &anyTable, fields) // replacing a sound route does no harm
	return slices.ContainsFunc(found, func(r netlink.Route) bool { return r.Priority == want.Priority })
}
