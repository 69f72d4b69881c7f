package assignment

import (
	"slices"
	"time"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/hub/sites"
)

// metricsAt returns rollout.Site's Measuring and Breached. The rules of apps that the rollout does not change have no
// say in it.
func (r *Rollout) metricsAt(s *sites.Seat) (measuring time.Time, breached bool) {
	for _, st := range s.States {
		if st.Metrics == "" || !r.Assesses(st.App) || s.Unfit[st.App] != "" || slices.Contains(r.KnownFailures[s.Site], st.App) {
			continue
		}
		breached = breached || st.Metrics == wire.MetricsBreached || st.Metrics == wire.MetricsUnreadable
		if st.Measuring.After(measuring) {
			measuring = st.Measuring
		}
	}
	return measuring, breached
}
