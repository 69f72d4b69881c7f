package failover

import (
	"time"

	corev1 "k8s.io/api/core/v1"
)

// Observe runs an observer over rounds at the given times, in each of which the versions of the leases are noted, and returns the last view.
func Observe(nodes []*corev1.Node, rounds []time.Time, versions []string) []Node {
	o := newObserver(DefaultSettings())
	for i, at := range rounds {
		o.begin(at, nodes)
		for _, n := range nodes {
			o.lease(n.Name, versions[i])
		}
	}
	return o.view(nodes)
}
