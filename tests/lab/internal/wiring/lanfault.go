package wiring

import (
	"encoding/binary"
	"errors"
	"net"
	"net/netip"
	"slices"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
)

// SetCarrier turns a node's switch port on or off, which the node sees as its cable's carrier.
func SetCarrier(router Namespace, node int, on bool) error {
	return router.Do(func() error {
		port, err := netlink.LinkByName(PortName(node))
		if err != nil {
			return err
		}
		if on {
			return netlink.LinkSetUp(port)
		}
		return netlink.LinkSetDown(port)
	})
}

// SetIsolated makes the switch drop the frames between a node's port and other isolated ports.
func SetIsolated(router Namespace, node int, isolated bool) error {
	return router.Do(func() error {
		port, err := netlink.LinkByName("x" + PortName(node)) // with a wire in between, this one is in the bridge
		if errors.As(err, &netlink.LinkNotFoundError{}) {
			port, err = netlink.LinkByName(PortName(node))
		}
		if err != nil {
			return err
		}
		return netlink.LinkSetIsolated(port, isolated)
	})
}

// Holds reports whether a node has an address on an interface with a carrier.
func Holds(node Namespace, addr netip.Addr) (holds bool, err error) {
	err = node.Do(func() error {
		link, err := netlink.LinkByName(Interface)
		if err != nil || link.Attrs().RawFlags&unix.IFF_LOWER_UP == 0 {
			return err
		}
		all, err := whole(func() ([]netlink.Addr, error) { return netlink.AddrList(link, netlink.FAMILY_V4) })
		holds = slices.ContainsFunc(all, func(a netlink.Addr) bool { return a.IP.Equal(addr.AsSlice()) })
		return err
	})
	return holds, err
}

// PlugDevice connects a namespace to a site's switch through a new port, and gives it an address.
func PlugDevice(router, device Namespace, port string, addr netip.Addr) error {
	err := router.Do(func() error {
		lan, err := netlink.LinkByName("lan")
		if err != nil {
			return err
		}
		if err := addCable(port, nil, Interface, nil, device.PID); err != nil {
			return err
		}
		return plug(port, lan)
	})
	if err != nil {
		return err
	}
	return device.Do(func() error {
		link, err := netlink.LinkByName(Interface)
		if err != nil {
			return err
		}
		return addAddr(link, addr, 24)
	})
}

// UnplugDevice undoes PlugDevice.
func UnplugDevice(router Namespace, port string) error {
	return router.Do(func() error { return removeLink(port) })
}

// Announce broadcasts a gratuitous ARP request (RFC 5227, section 2.3) from a namespace.
func Announce(ns Namespace, addr netip.Addr) error {
	return ns.Do(func() error {
		link, err := netlink.LinkByName(Interface)
		if err != nil {
			return err
		}
		fd, err := unix.Socket(unix.AF_PACKET, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC, 0)
		if err != nil {
			return err
		}
		request := []byte{0, 1, 8, 0, 6, 4, 0, 1} // Ethernet, IPv4, the lengths of their addresses, a request
		packet := slices.Concat(request, link.Attrs().HardwareAddr, addr.AsSlice(), make(net.HardwareAddr, 6), addr.AsSlice())
		everybody := &unix.SockaddrLinklayer{
			Protocol: binary.NativeEndian.Uint16(binary.BigEndian.AppendUint16(nil, unix.ETH_P_ARP)),
			Ifindex:  link.Attrs().Index, Halen: 6, Addr: [8]byte{0xff, 0xff, 0xff, 0xff, 0xff, 0xff},
		}
		return errors.Join(unix.Sendto(fd, packet, 0, everybody), unix.Close(fd))
	})
}
