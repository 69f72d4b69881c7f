package controller

import (
	"context"
	"net/netip"
	"slices"
	"time"

	"github.com/atollhq/atoll/internal/contract/settings"
	"github.com/atollhq/atoll/internal/remedy"
)

// recheckAfter is when a refused address is tried again: no event says that a device has left the LAN.
const recheckAfter = 15 * time.Second

// VirtualIP is what a server knows about virtual IPs beyond the SiteSettings.
type VirtualIP interface {
	// Configured returns the address of the servers' own vip setting, or the zero address.
	Configured() netip.Addr
	// Check asks the LAN, and returns why the site cannot move to addr.
	Check(ctx context.Context, addr netip.Addr) error
	// Fault returns what is known to be wrong with an address that the site has.
	Fault(addr netip.Addr) error
}

// inspectVirtualIP adds to the input what only the server and its LAN can tell.
func (c *Controller) inspectVirtualIP(ctx context.Context, published settings.Document, in *input) {
	if c.VirtualIP == nil {
		return
	}
	in.configuredVIP = c.VirtualIP.Configured()
	if in.object == nil {
		return
	}
	switch addr := in.virtualIP(in.object.Spec); {
	case !addr.IsValid():
	case addr != in.virtualIP(published.Accepted.Spec):
		in.newVIPFault = c.VirtualIP.Check(ctx, addr)
	case in.object.Spec.VirtualIP != "":
		in.vipFault = c.VirtualIP.Fault(addr)
	}
}

// virtualIP returns the address that spec puts in force, or the zero address.
func (in input) virtualIP(spec settings.Spec) netip.Addr {
	if spec.VirtualIP == "" {
		return in.configuredVIP
	}
	addr, _ := netip.ParseAddr(spec.VirtualIP) // Validate reports the error
	return addr
}

// virtualIPProblems checks only a new address: a leader that has started without its LAN must not refuse the one in force.
func (in input) virtualIPProblems(published settings.Document, cluster settings.Cluster) []settings.Problem {
	if in.object.Spec.VirtualIP == published.Accepted.Spec.VirtualIP {
		return nil
	}
	if problems := in.object.Spec.CheckNewVirtualIP(cluster, in.nodes); len(problems) > 0 || in.newVIPFault == nil {
		return problems
	}
	return []settings.Problem{{Path: []string{"virtualIP"}, Text: in.newVIPFault.Error(), Remedy: remedy.Of(in.newVIPFault)}}
}

// formerVirtualIPs divides the site's earlier addresses into those that tills may still use once accepted is in force,
// and the released ones. An address is released only while the spec lists it, because the site cannot tell the undo of
// that entry from its deletion. No holder takes a returning address from a device that answers for it.
func (in input) formerVirtualIPs(published settings.Document, accepted settings.Spec, cluster settings.Cluster) (former, released []netip.Addr) {
	inForce := []netip.Addr{in.virtualIP(published.Accepted.Spec)}
	for _, addr := range slices.Concat(inForce, published.FormerVirtualIPs, published.ReleasedVirtualIPs) {
		unusable := len(settings.Spec{VirtualIP: addr.String()}.CheckNewVirtualIP(cluster, in.nodes)) > 0
		switch {
		case !addr.Is4(), addr == in.virtualIP(accepted), slices.Contains(former, addr), slices.Contains(released, addr):
		case slices.Contains(accepted.ReleasedVirtualIPs, addr.String()),
			unusable && slices.Contains(published.ReleasedVirtualIPs, addr):
			released = append(released, addr)
		default:
			former = append(former, addr)
		}
	}
	return former, released
}
