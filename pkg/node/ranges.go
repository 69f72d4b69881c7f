package node

import (
	"net/netip"

	"github.com/atollhq/atoll/pkg/config"
	"github.com/atollhq/atoll/pkg/network/nodeip"
)

// checkRanges refuses to begin a site whose ranges of pods and Services hold the LAN. One that lives is not ended for that: rangesTrouble tells.
func (n *Node) checkRanges(addr netip.Addr) error {
	if n.cfg.Role != config.Server || exists(n.paths.SiteToken) { // agents learn the ranges from their site
		return nil
	}
	return nodeip.CheckRanges(n.cfg, addr)
}

// rangesTrouble is for the status page.
func (n *Node) rangesTrouble() []error { return nodeip.RangeProblems(n.cfg, n.addr) }
