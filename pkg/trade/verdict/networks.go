package verdict

import (
	"slices"

	"k8s.io/apimachinery/pkg/labels"

	"github.com/atollhq/atoll/pkg/node/registration"
	"github.com/atollhq/atoll/pkg/trade"
)

// networks skips servers that are down, which the verdict names anyway.
func (m *member) networks() trade.Networks {
	facts := trade.Networks{Conflicts: m.NetworkConflicts()}
	for _, network := range m.Settings().Accepted.Spec.Networks {
		servers, _ := m.Core.Nodes().Lister().List(labels.SelectorFromSet(labels.Set{registration.ServerLabel: "true"}))
		gap := trade.NetworkGap{Network: network.Name, Subnet: network.Subnet, All: true}
		for _, server := range servers {
			switch {
			case !nodeReady(server):
			case network.AttachedTo(server):
				gap.All = false
			default:
				gap.Servers = append(gap.Servers, server.Name)
			}
		}
		if slices.Sort(gap.Servers); len(gap.Servers) > 0 {
			facts.Gaps = append(facts.Gaps, gap)
		}
	}
	return facts
}
