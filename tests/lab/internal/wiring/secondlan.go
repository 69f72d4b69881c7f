package wiring

import (
	"errors"
	"fmt"
	"net/netip"

	"github.com/vishvananda/netlink"
)

// SecondInterface is a node's card on its site's second LAN.
const SecondInterface = "eth1"

const secondSwitch = "lan2"

// SecondAddress is an address of a second LAN, a /24. All sites can have the same, because no router has one there.
func SecondAddress(host int) netip.Addr { return netip.AddrFrom4([4]byte{172, 20, 0, byte(host)}) }

func secondPort(node int) string { return PortName(node) + "b" }

// PlugSecondLAN connects a node to a second switch of its site, and adds that switch if it is missing.
func PlugSecondLAN(router, node Namespace, number int, addr netip.Addr) error {
	err := router.Do(func() error {
		bridge, err := netlink.LinkByName(secondSwitch)
		var missing netlink.LinkNotFoundError
		if errors.As(err, &missing) {
			bridge, err = addBridge(secondSwitch, nil)
		}
		if err != nil {
			return err
		}
		port := secondPort(number)
		if err := removeLink(port); err != nil { // left from before a power cut
			return err
		}
		if err := addCable(port, nil, SecondInterface, nil, node.PID); err != nil {
			return err
		}
		return plug(port, bridge)
	})
	if err != nil {
		return fmt.Errorf("connect n%d to the second LAN: %w", number, err)
	}
	return node.Do(func() error {
		link, err := netlink.LinkByName(SecondInterface)
		if err != nil {
			return err
		}
		return addAddr(link, addr, 24)
	})
}

// SetSecondCarrier turns a node's port on the second switch on or off, which the node sees as its cable's carrier.
func SetSecondCarrier(router Namespace, number int, on bool) error {
	return router.Do(func() error {
		port, err := netlink.LinkByName(secondPort(number))
		if err != nil {
			return err
		}
		if on {
			return netlink.LinkSetUp(port)
		}
		return netlink.LinkSetDown(port)
	})
}
