package masquerade

import (
	"fmt"
	"net/netip"

	"sigs.k8s.io/knftables"
)

// clampSegments makes a pod announce the TCP segment size that its host would. The pod knows only the MTU of its own
// link. Behind a VPN or a modem with a smaller one, its peer's large packets are lost unless ICMP gets back to the peer.
func clampSegments(tx *knftables.Transaction, podCIDRs []netip.Prefix) {
	const name = "forward"
	tx.Add(&knftables.Chain{Name: name, Type: new(knftables.FilterType), Hook: new(knftables.ForwardHook), Priority: new(knftables.ManglePriority)})
	tx.Flush(&knftables.Chain{Name: name})
	if pods := ofFamily(32, podCIDRs); len(pods) > 0 {
		tx.Add(&knftables.Rule{Chain: name, Rule: fmt.Sprintf("tcp flags & (syn | rst) == syn ip saddr %s tcp option maxseg size set rt mtu", set(pods))})
	}
}
