package settings

import (
	"fmt"
	"net/netip"
	"slices"
)

func validateVirtualIP(text string, ps *problems, path ...any) {
	if addr, err := netip.ParseAddr(text); text != "" && (err != nil || !addr.Is4() || !addr.IsGlobalUnicast()) {
		ps.add(fmt.Sprintf("%q is not an IPv4 address of a LAN", text),
			"write one address, like 192.168.1.9, without a prefix length, a port or leading zeros", path...)
	}
}

// CheckNewVirtualIP returns why a site with these nodes cannot move to the Spec's virtual IP. No client could reach such
// an address, as when one shop's address is pushed to all.
func (s Spec) CheckNewVirtualIP(c Cluster, nodes []netip.Addr) []Problem {
	addr, err := netip.ParseAddr(s.VirtualIP)
	var ps problems
	switch {
	case err != nil: // no address is set, or Validate refuses it
	case slices.Contains(nodes, addr):
		ps.add(s.VirtualIP+" is the address of a node", "choose an unused address of the LAN", "virtualIP")
	case c.LAN.IsValid() && (!c.LAN.Contains(addr) || addr == c.LAN.Addr() || !c.LAN.Contains(addr.Next())):
		ps.add(fmt.Sprintf("%s is not a host address in the servers' subnet %s", addr, c.LAN),
			"give each site its own address, with a site variable", "virtualIP")
	}
	return ps
}
