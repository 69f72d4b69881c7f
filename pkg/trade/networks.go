package trade

import (
	"fmt"
	"net/netip"

	"github.com/atollhq/atoll/internal/prose"
	"github.com/atollhq/atoll/pkg/status"
)

// Networks is the state of the site's further LANs.
type Networks struct {
	Gaps      []NetworkGap
	Conflicts []NetworkConflict
}

// NetworkGap names the servers that lack a working interface in a network.
type NetworkGap struct {
	Network, Subnet string
	Servers         []string
	All             bool // no live server has one
}

// NetworkConflict is a device that uses a virtual IP of a network.
type NetworkConflict struct {
	Network  string
	Address  netip.Addr
	Occupant string // the device's hardware address
}

// Reason describes the conflict.
func (c NetworkConflict) Reason() status.TradeReason {
	return status.TradeReason{
		Cause: status.NetworkUnavailable, Names: []string{c.Network},
		Text:   fmt.Sprintf("another device, with hardware address %s, uses the virtual IP %s of network %s", c.Occupant, c.Address, c.Network),
		Remedy: "give that device another address, or change the network's virtualIPs",
	}
}

// reasons are only risks, because the site does not know whether a sale needs the network. A trade check can say so.
func (n Networks) reasons() (out []reason) {
	for _, c := range n.Conflicts {
		out = append(out, reason{TradeReason: c.Reason()})
	}
	for _, gap := range n.Gaps {
		text := fmt.Sprintf("network %s has no working interface on %s", gap.Network, prose.List(gap.Servers))
		if gap.All {
			text = fmt.Sprintf("no server has a working interface in network %s, so nothing answers there", gap.Network)
		}
		out = append(out, reason{TradeReason: status.TradeReason{
			Cause: status.NetworkUnavailable, Names: []string{gap.Network}, Text: text,
			Remedy: "check the cables, and give each server an address in " + gap.Subnet + "; `atoll status` on a server has the cause",
		}})
	}
	return out
}
