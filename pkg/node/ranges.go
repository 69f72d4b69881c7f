package node

import (
	"fmt"
	"net/netip"

	"github.com/atollhq/atoll/pkg/config"
	"github.com/atollhq/atoll/pkg/node/internal/nodeip"
	"github.com/atollhq/atoll/pkg/remedy"
)

// checkRanges refuses to begin a site whose ranges of pods and Services hold the LAN. One that lives is not ended for that: rangesTrouble tells.
func (n *Node) checkRanges(addr netip.Addr) error {
	if n.cfg.Role != config.Server || exists(n.paths.SiteToken) { // agents learn the ranges from their site
		return nil
	}
	return n.cfg.RangesFree(lanOf(addr)...)
}

// rangesTrouble is for the status page.
func (n *Node) rangesTrouble() []error {
	if err := n.cfg.RangesFree(lanOf(n.addr)...); err != nil {
		return []error{remedy.Instead(fmt.Errorf("%w; what is sent there does not reach the LAN", err), "give the LAN another range, in its router: the nodes find each other again by themselves")}
	}
	return nil
}

// lanOf are the addresses of the LAN that a node cannot do without: its own and the router's.
func lanOf(addr netip.Addr) []netip.Addr {
	addrs := []netip.Addr{addr}
	if text, ok := nodeip.DefaultGateway(); ok {
		if gateway, err := netip.ParseAddr(text); err == nil {
			addrs = append(addrs, gateway)
		}
	}
	return addrs
}
