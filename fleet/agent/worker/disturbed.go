package worker

import (
	"slices"
	"time"

	"github.com/atollhq/atoll/fleet/agent/cluster"
	"github.com/atollhq/atoll/fleet/agent/health"
	"github.com/atollhq/atoll/fleet/agent/message"
	"github.com/atollhq/atoll/fleet/api/wire"
)

// noteDisturbance restarts an app's deadline and pauses its metric rules while another operation disturbs the site. An
// upgrade of the cluster is such an operation, and would thus delay its own rollback. So the app with the
// ClusterVersion is exempt; see appState.postponed.
func (w *Worker) noteDisturbance(s *appState) {
	s.disturbance = ""
	upgrades := func(r cluster.Ref) bool { return r.Kind == "ClusterVersion" && r.Group == "atoll.dev" }
	if w.cfg.Operations == nil || slices.ContainsFunc(s.objects, upgrades) {
		return
	}
	if s.disturbance = w.cfg.Operations.Disturbed(); s.disturbance == "" {
		return
	}
	if s.meter != nil {
		s.meter.Pause()
	}
	if s.said != wire.StateDegraded {
		s.clock.Restart(time.Now())
	}
}

// excuse keeps a disturbance from failing an app. An app that had failed before stays failed.
func (s *appState) excuse(v health.Verdict) health.Verdict {
	if s.disturbance == "" || v.State == wire.StateHealthy || s.said == wire.StateDegraded {
		return v
	}
	return health.Verdict{State: wire.StateProgressing, Text: message.Join(v.Text, "not judged during "+s.disturbance)}
}
