package collect

import (
	"fmt"

	"github.com/atollhq/atoll/internal/contract/telemetry"
	"github.com/atollhq/atoll/internal/exposition"
)

// podSeries returns a page's series with the pod's labels and the node's time. A pod's own timestamp may be wrong, which
// would make the receiver refuse the metrics of the other pods too.
func podSeries(page *exposition.Page, p Pod, millis int64) (all []telemetry.Series, _ error) {
	seen := map[string]bool{}
	for _, sample := range page.Samples {
		s := telemetry.Series{Samples: []telemetry.Sample{{Millis: millis, Value: float64(sample.Value)}}}
		for label, value := range sample.Metric {
			if value != "" {
				s.Labels = append(s.Labels, telemetry.Label{Name: string(label), Value: string(value)})
			}
		}
		s.Labels = telemetry.SetLabel(telemetry.SetLabel(s.Labels, "namespace", p.Namespace), "pod", p.Name)
		if len(s.Labels) > telemetry.MaxLabels {
			return nil, tooMany(fmt.Errorf("%.100s has more than %d labels", exposition.Name(sample), telemetry.MaxLabels-3))
		}
		if key := s.Key(); !seen[key] { // renaming pod to exported_pod can make two series equal
			seen[key], all = true, append(all, s)
		}
		if len(all) > maxPodSeries {
			return nil, tooMany(fmt.Errorf("the pod has more than %d series", maxPodSeries))
		}
	}
	return all, nil
}
