package wireguard

import (
	"errors"
	"fmt"
	"net"
	"net/netip"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/atollhq/atoll/internal/remedy"
)

// ErrUnsupported means that the kernel cannot create a WireGuard interface.
var ErrUnsupported = errors.New("the site uses flannel-backend " + Backend + ", but this kernel has no WireGuard")

// Remove deletes the interface of an earlier run, with its peers and its route.
func Remove() error { return removeLink(linkName) }

func removeLink(name string) error {
	link, err := netlink.LinkByName(name)
	if err == nil {
		err = netlink.LinkDel(link)
	}
	if err != nil && !errors.As(err, new(netlink.LinkNotFoundError)) {
		return fmt.Errorf("remove %s: %w", name, err)
	}
	return nil
}

// changed lists what one reconcile has set.
type changed []string

func (c *changed) add(what string) { *c = append(*c, what+" of "+linkName) }

// ensureLink makes the interface the only way to the pods of other nodes.
func (c *changed) ensureLink(cluster netip.Prefix, mtu int) (netlink.Link, error) {
	link, err := netlink.LinkByName(linkName)
	if errors.As(err, new(netlink.LinkNotFoundError)) {
		c.add("the link")
		link = &netlink.Wireguard{LinkAttrs: netlink.LinkAttrs{Name: linkName, TxQLen: -1}}
		if err = netlink.LinkAdd(link); errors.Is(err, unix.EOPNOTSUPP) {
			return nil, remedy.Wrap(ErrUnsupported, "run `modprobe wireguard`, or boot a kernel with CONFIG_WIREGUARD")
		}
	}
	if err == nil && mtu > 0 && link.Attrs().MTU != mtu {
		c.add("the MTU")
		err = netlink.LinkSetMTU(link, mtu)
	}
	if err == nil && link.Attrs().Flags&net.FlagUp == 0 {
		c.add("the state")
		err = netlink.LinkSetUp(link)
	}
	if err == nil {
		err = c.ensureRoutes(link, cluster)
	}
	if err != nil {
		return nil, fmt.Errorf("set up %s: %w", linkName, err)
	}
	return link, removeLink("flannel.1") // VXLAN would go on accepting clear text
}

func (c *changed) ensureRoutes(link netlink.Link, cluster netip.Prefix) error {
	routes, err := netlink.RouteList(nil, netlink.FAMILY_V4)
	if err != nil && !errors.Is(err, netlink.ErrDumpInterrupted) { // the next pass sees the rest
		return err
	}
	present := false
	var bypasses []netlink.Route // left by vxlan or host-gw, and more specific than the interface's route
	for _, r := range routes {
		switch to, err := netip.ParsePrefix(r.Dst.String()); {
		case err != nil:
		case to == cluster.Masked() && r.LinkIndex == link.Attrs().Index:
			present = true
		case r.Gw != nil && to.Bits() > cluster.Bits() && cluster.Contains(to.Addr()):
			bypasses = append(bypasses, netlink.Route{Dst: r.Dst, Gw: r.Gw})
		}
	}
	if err == nil && (!present || len(bypasses) > 0) {
		c.add("the routes")
	}
	if !present {
		route := netlink.Route{LinkIndex: link.Attrs().Index, Dst: ipNet(cluster.Masked()), Scope: netlink.SCOPE_LINK}
		if err := netlink.RouteReplace(&route); err != nil {
			return fmt.Errorf("route %s: %w", cluster, err)
		}
	}
	for _, r := range bypasses {
		if err := netlink.RouteDel(&r); err != nil && !errors.Is(err, unix.ESRCH) {
			return fmt.Errorf("remove the unencrypted route to %s: %w", r.Dst, err)
		}
	}
	return nil
}

// ensureAddress sets the source of the node's own and of masqueraded traffic. Peers accept only sources in the node's
// pod range. The new address comes first, because the kernel drops an interface's routes with its last address.
func (c *changed) ensureAddress(link netlink.Link, addr netip.Addr) error {
	want := netlink.Addr{IPNet: ipNet(netip.PrefixFrom(addr, addr.BitLen()))}
	have, err := netlink.AddrList(link, netlink.FAMILY_V4)
	if err == nil && len(have) == 1 && have[0].Equal(want) {
		return nil
	}
	if err == nil {
		c.add("the address")
	}
	err = netlink.AddrReplace(link, &want)
	for _, old := range have {
		if err == nil && !old.Equal(want) {
			err = netlink.AddrDel(link, &old)
		}
	}
	if err != nil {
		return fmt.Errorf("assign %s to %s: %w", addr, linkName, err)
	}
	return nil
}

func ipNet(p netip.Prefix) *net.IPNet {
	return &net.IPNet{IP: p.Addr().AsSlice(), Mask: net.CIDRMask(p.Bits(), p.Addr().BitLen())}
}
