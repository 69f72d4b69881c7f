package verdict

import (
	"maps"
	"slices"

	"k8s.io/apimachinery/pkg/labels"

	"github.com/atollhq/atoll/internal/contract/fault"
	"github.com/atollhq/atoll/pkg/devices/ups"
	"github.com/atollhq/atoll/pkg/trade"
)

// hardware takes the battery's state from this server, because Nodes are out of date once the quorum is lost.
func (m *member) hardware() trade.Hardware {
	power := m.Power()
	h := trade.Hardware{OnBattery: power.OnBattery, LowBattery: power.Low, DiskFaults: map[string]string{}, UPSFaults: map[string]string{}}
	nodes, _ := m.Core.Nodes().Lister().List(labels.Everything()) // listing a cache does not fail
	for _, node := range nodes {
		if text := node.Annotations[fault.Disk]; text != "" {
			h.DiskFaults[node.Name] = text
		}
		// A node that is down cannot take back what it said about a UPS that has been repaired since.
		if text := node.Annotations[fault.UPS]; text != "" && nodeReady(node) {
			h.UPSFaults[node.Name] = text
		}
	}
	if nodes := slices.Sorted(maps.Keys(h.UPSFaults)); len(nodes) > 0 {
		h.UPSRemedy = ups.Remedy(h.UPSFaults[nodes[0]])
	}
	return h
}
