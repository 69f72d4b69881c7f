package trade

import (
	"maps"
	"slices"

	"github.com/atollhq/atoll/internal/prose"
	"github.com/atollhq/atoll/pkg/network/podprobe"
	"github.com/atollhq/atoll/pkg/status"
)

// PodNetwork has the results of the nodes' probes.
type PodNetwork struct {
	// Faults has an entry for each running node. That of a node without the probe is zero.
	Faults map[string]podprobe.Fault
	// Firewalls names, by failing node, the host's tables that may drop packets.
	Firewalls map[string][]string
	// Balancers is set if the site has a LoadBalancer Service, which unlike an Ingress cannot work without forwarding.
	Balancers bool
}

// podNetworkReasons stops the trade only on further evidence. The fault then precedes the failed checks and stopped
// apps that it may explain, so that no release is blamed for those.
func (f Facts) podNetworkReasons() (out []reason) {
	nodes := map[podprobe.Fault][]string{}
	forwards := false
	for _, name := range slices.Sorted(maps.Keys(f.PodNetwork.Faults)) {
		fault := f.PodNetwork.Faults[name]
		nodes[fault], forwards = append(nodes[fault], name), forwards || (!fault.Services && !fault.Firewall)
	}
	stops := (len(f.Checks) == 0 && !forwards && f.PodNetwork.Balancers) ||
		slices.ContainsFunc(slices.Concat(f.appReasons(), f.checkReasons()), func(r reason) bool { return r.stops })
	for _, fault := range []podprobe.Fault{{Services: true, DNS: true}, {Services: true}, {DNS: true}, {Firewall: true}} {
		if names := nodes[fault]; len(names) > 0 {
			out = append(out, reason{status.TradeReason{
				Cause: status.PodNetworkFailing, Text: fault.Text(prose.List(names)), Names: names,
				Remedy: f.podNetworkRemedy(names),
			}, stops})
		}
	}
	return out
}
