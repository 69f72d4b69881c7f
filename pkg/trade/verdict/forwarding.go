package verdict

import (
	"k8s.io/apimachinery/pkg/labels"

	"github.com/atollhq/atoll/pkg/trade"
)

// forwardingFaults skips servers that are down, since those cannot withdraw a fault that has been repaired.
func (m *member) forwardingFaults() map[string]string {
	faults := map[string]string{}
	nodes, _ := m.Core.Nodes().Lister().List(labels.Everything()) // listing a cache does not fail
	for _, node := range nodes {
		if fault := node.Annotations[trade.AnnotationForwarding]; fault != "" && nodeReady(node) {
			faults[node.Name] = fault
		}
	}
	return faults
}
