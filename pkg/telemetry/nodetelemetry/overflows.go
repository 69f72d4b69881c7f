package nodetelemetry

import (
	"strings"

	"github.com/atollhq/atoll/pkg/ingress/route"
	"github.com/atollhq/atoll/pkg/telemetry/collect"
)

// Overflows turns the ingress proxy's counts into metrics of the node.
type Overflows struct{ counts func() []route.OverflowCount }

// Use sets the source of the counts. Call Use before the collector runs.
func (o *Overflows) Use(counts func() []route.OverflowCount) { o.counts = counts }

// WithMetrics adds the counts to a collect.Config.Host.
func (o *Overflows) WithMetrics(host func() []collect.Metric) func() []collect.Metric {
	return func() []collect.Metric {
		all := host()
		if o.counts == nil {
			return all
		}
		for _, c := range o.counts() {
			namespace, ingress, _ := strings.Cut(c.Ingress, "/")
			metric := func(result string, n uint64) collect.Metric {
				labels := []string{"ingress", ingress, "namespace", namespace, "result", result}
				return collect.Metric{Name: "atoll_ingress_overflow_requests_total", Labels: labels, Value: float64(n)}
			}
			all = append(all, metric("full", c.Full), metric("sent", c.Sent), metric("unavailable", c.Unavailable))
		}
		return all
	}
}
