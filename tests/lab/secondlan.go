package lab

import (
	"net/netip"

	"github.com/atollhq/atoll/tests/lab/internal/wiring"
)

// SecondSubnet is the subnet of a site's second LAN, which has a switch and no router. Addresses above .200 are free.
func SecondSubnet() netip.Prefix { return netip.PrefixFrom(wiring.SecondAddress(0), 24) }

// SecondAddress is the node's address on the second LAN.
func (n *Node) SecondAddress() netip.Addr { return wiring.SecondAddress(10 + n.number) }

// AddSecondLAN gives the node the interface eth1 on its site's second LAN, until the power is cut.
func (n *Node) AddSecondLAN() error {
	return n.rewire(func(u uplinks, node wiring.Namespace) error {
		return wiring.PlugSecondLAN(u.router, node, n.number, n.SecondAddress())
	})
}

// SetSecondCable pulls or plugs the cable of eth1, which keeps its address.
func (n *Node) SetSecondCable(plugged bool) error {
	return n.rewire(func(u uplinks, _ wiring.Namespace) error { return wiring.SetSecondCarrier(u.router, n.number, plugged) })
}
