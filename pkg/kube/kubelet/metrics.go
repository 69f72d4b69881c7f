package kubelet

import (
	"github.com/prometheus/client_golang/prometheus"
	"k8s.io/component-base/metrics/legacyregistry"
)

// ExportMetrics adds a collector to the kubelet's /metrics, which monitoring stacks scrape already. The registry belongs
// to the process, so the other Kubernetes components in it export the same series.
func ExportMetrics(collector prometheus.Collector) error {
	return legacyregistry.Registerer().Register(collector)
}
