package wiring

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"os/exec"
	"strings"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
)

// The router's uplinks, and the modem of a node.
const (
	MainLink   = "wan0"
	BackupLink = "wan1"
	Modem      = "wwan0"
)

// BackupAddress is the address from which the world sees a site on its backup link.
func (p Plan) BackupAddress(site int) netip.Addr { return p.addr(253, 2*site) }

// IPv6 returns the IPv6 address that goes with an address of the plan. Each /24 becomes a /64.
func IPv6(addr netip.Addr) netip.Addr {
	b := addr.As4()
	return netip.AddrFrom16([16]byte{0: 0xfd, 1: 0x77, 3: b[1], 5: b[2], 15: b[3]})
}

// worldEnd is the world's name for the point-to-point link that has addr at its other end.
func worldEnd(addr netip.Addr) string { return fmt.Sprintf("p%x", addr.AsSlice()) }

// connectToWorld adds a point-to-point link. addr is the even address of a /31, and the world gets the other.
func connectToWorld(world, ns Namespace, name string, addr netip.Addr) error {
	far := worldEnd(addr)
	address := func(name string, addr netip.Addr) error {
		link, err := netlink.LinkByName(name)
		if err != nil {
			return err
		}
		return addAddr(link, addr, 31)
	}
	err := world.Do(func() error {
		if err := addCable(far, nil, name, nil, ns.PID); err != nil {
			return err
		}
		return address(far, addr.Next())
	})
	if err != nil {
		return err
	}
	return ns.Do(func() error { return address(name, addr) })
}

// AddBackupLink gives a router a second uplink with address translation. A translated connection keeps its address
// when the route changes, as it does on routers that leave established connections on the backup link.
func AddBackupLink(p Plan, world, router Namespace, site int) error {
	if err := connectToWorld(world, router, BackupLink, p.BackupAddress(site)); err != nil {
		return fmt.Errorf("add the backup link of s%d: %w", site, err)
	}
	return router.Do(func() error {
		nft := exec.Command("nft", "-f", "-") // a child starts in the namespace of its thread
		nft.Stdin = strings.NewReader(fmt.Sprintf(
			"table ip backup {\nchain out {\ntype nat hook postrouting priority 100\noifname %q snat to %s\n}\n}\n", BackupLink, p.BackupAddress(site)))
		if out, err := nft.CombinedOutput(); err != nil {
			return fmt.Errorf("translate addresses on the backup link (scripts/deps test installs nft): %w: %s", err, out)
		}
		return nil
	})
}

// UseBackupLink sets a router's route to the world, which is on the subnet of the main link.
func UseBackupLink(p Plan, router Namespace, site int, backup bool) error {
	route := &netlink.Route{Dst: netlink.NewIPNet(p.World().AsSlice()), Gw: p.BackupAddress(site).Next().AsSlice()}
	if backup {
		return router.Do(func() error { return netlink.RouteAdd(route) })
	}
	return router.Do(func() error { return netlink.RouteDel(route) })
}

func (p Plan) modemAddress(site, node int) netip.Addr { return p.addr(100+site, 2*node) }

// AddModem gives a node an uplink of its own.
func AddModem(p Plan, world, ns Namespace, site, node int) error {
	return connectToWorld(world, ns, Modem, p.modemAddress(site, node))
}

// UseModem sets a node's default route.
func UseModem(p Plan, ns Namespace, site, node int, modem bool) error {
	if modem {
		return setDefaultRoute(ns, p.modemAddress(site, node).Next())
	}
	return setDefaultRoute(ns, p.Gateway(site))
}

func setDefaultRoute(ns Namespace, via netip.Addr) error {
	return ns.Do(func() error { return netlink.RouteReplace(&netlink.Route{Gw: via.AsSlice()}) })
}

// Bytes returns what an interface has sent and received, with all headers.
func Bytes(ns Namespace, name string) (total int64, err error) {
	err = ns.Do(func() error {
		link, err := netlink.LinkByName(name)
		if err == nil {
			total = int64(link.Attrs().Statistics.RxBytes + link.Attrs().Statistics.TxBytes)
		}
		return err
	})
	return total, err
}

// AddIPv6 adds IPv6 to the way from a node to the world. The parts that nodes share may exist already.
func AddIPv6(p Plan, world, router, ns Namespace, site, node int) error {
	forward := func() error { return os.WriteFile("/proc/sys/net/ipv6/conf/all/forwarding", []byte("1"), 0) }
	all := netip.MustParsePrefix("::/0")
	return errors.Join(
		router.Do(forward),
		addIPv6(world, "wan", p.World()),
		addIPv6(router, MainLink, p.Uplink(site)),
		addIPv6(router, "lan", p.Gateway(site)),
		addIPv6(ns, Interface, p.Node(site, node)),
		routeIPv6(world, netip.PrefixFrom(IPv6(p.Gateway(site)), 64).Masked(), p.Uplink(site)),
		routeIPv6(router, all, p.World()),
		routeIPv6(ns, all, p.Gateway(site)),
	)
}

func addIPv6(ns Namespace, name string, beside netip.Addr) error {
	return ns.Do(func() error {
		link, err := netlink.LinkByName(name)
		if err != nil {
			return err
		}
		addr := &net.IPNet{IP: IPv6(beside).AsSlice(), Mask: net.CIDRMask(64, 128)}
		return netlink.AddrReplace(link, &netlink.Addr{IPNet: addr, Flags: unix.IFA_F_NODAD})
	})
}

func routeIPv6(ns Namespace, to netip.Prefix, via netip.Addr) error {
	dst := &net.IPNet{IP: to.Addr().AsSlice(), Mask: net.CIDRMask(to.Bits(), 128)}
	return ns.Do(func() error { return netlink.RouteReplace(&netlink.Route{Dst: dst, Gw: IPv6(via).AsSlice()}) })
}
