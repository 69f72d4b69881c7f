package trade

import (
	"fmt"
	"net/netip"
	"slices"

	"github.com/atollhq/atoll/internal/contract/settings"
	"github.com/atollhq/atoll/internal/prose"
	"github.com/atollhq/atoll/pkg/status"
)

// VirtualIP is the state of the addresses that tills use.
type VirtualIP struct {
	Primary netip.Addr   // where the checks go
	Former  []netip.Addr // served until they are released; includes Primary if no address is set any more
	Faults  []AddressFault
	Refused settings.Refusal // of a new address
}

// AddressFault is why tills may not reach the site at a virtual IP. The zero value is no fault.
type AddressFault struct {
	Address netip.Addr
	// Subnet is that of the servers, if Address is outside it.
	Subnet netip.Prefix
	// Occupant is the hardware address of a foreign device that answers for Address. With Held, a server answers too.
	Occupant string
	Held     bool
}

// Reason describes the fault.
func (a AddressFault) Reason() status.TradeReason {
	if a.Subnet.IsValid() {
		return status.TradeReason{
			Cause: status.VirtualIPOutsideSubnet, Names: []string{a.Address.String()},
			Text:   fmt.Sprintf("the virtual IP %s is outside the servers' subnet %s", a.Address, a.Subnet),
			Remedy: fmt.Sprintf("give the router its former subnet, or set spec.virtualIP to an unused address in %s and point the tills at it", a.Subnet),
		}
	}
	return status.TradeReason{
		Cause: status.VirtualIPConflict, Names: []string{a.Address.String()},
		Text:   fmt.Sprintf("another device, with hardware address %s, uses the virtual IP %s", a.Occupant, a.Address),
		Remedy: "give that device another address and keep the virtual IP out of the DHCP range, or set spec.virtualIP to an unused address",
	}
}

func (f Facts) addressFaultReasons() (out []reason) {
	v := f.VirtualIP
	for _, fault := range v.Faults {
		r := reason{fault.Reason(), fault.Address == v.Primary && f.stoppedBy(fault)}
		if slices.Contains(v.Former, fault.Address) {
			r.Remedy = "if no till uses this former address, list it in spec.releasedVirtualIPs; otherwise " + r.Remedy
		}
		out = append(out, r)
	}
	if v.Refused.Text != "" {
		out = append(out, reason{TradeReason: status.TradeReason{
			Cause: status.VirtualIPRefused, Text: "the new virtual IP is refused: " + v.Refused.Text, Remedy: v.Refused.Remedy,
		}})
	}
	return out
}

// stoppedBy reports whether a fault of the primary address stops the trade. The holder reaches the address whatever
// the LAN does, so only another server's check shows that tills still get through.
func (f Facts) stoppedBy(fault AddressFault) bool {
	switch {
	case slices.ContainsFunc(f.Checks, func(r Result) bool { return r.Outcome == Fails }):
		return true
	case fault.Subnet.IsValid():
		return !slices.ContainsFunc(f.Checks, func(r Result) bool { return r.Outcome != Untried && !r.Local })
	}
	return !fault.Held
}

// retainedReasons counts a former address as a risk: tills may depend on it, and a restored site would not have it.
func (f Facts) retainedReasons() []reason {
	v := f.VirtualIP
	r := status.TradeReason{
		Cause:  status.VirtualIPRetained,
		Remedy: "once no till uses a former address, list it in spec.releasedVirtualIPs of the SiteSettings; to keep it, set it as spec.virtualIP",
	}
	for _, addr := range v.Former {
		if !slices.ContainsFunc(v.Faults, func(a AddressFault) bool { return a.Address == addr }) {
			r.Names = append(r.Names, addr.String())
		}
	}
	if len(r.Names) == 0 {
		return nil
	}
	now := "the virtual IP is now " + v.Primary.String()
	if slices.Contains(v.Former, v.Primary) {
		now = "no virtual IP is set"
	}
	r.Text = now + ", and the site still answers on " + prose.List(r.Names) + " until released"
	return []reason{{TradeReason: r}}
}
