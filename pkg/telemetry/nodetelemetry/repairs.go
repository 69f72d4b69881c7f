package nodetelemetry

import (
	"github.com/atollhq/atoll/pkg/network/hostnet"
	"github.com/atollhq/atoll/pkg/telemetry/collect"
)

// WithRepairs adds the repairs of the host's network to a collect.Config.Host. An entry without any costs no series.
func WithRepairs(ledger *hostnet.Ledger, host func() []collect.Metric) func() []collect.Metric {
	return func() []collect.Metric {
		all := host()
		for _, e := range hostnet.List() {
			if n := ledger.Repairs(e.ID); n > 0 {
				labels := []string{"entry", string(e.ID)}
				all = append(all, collect.Metric{Name: "atoll_node_network_repairs_total", Labels: labels, Value: float64(n)})
			}
		}
		return all
	}
}
