package agent

import (
	"context"
	"slices"
	"time"

	"github.com/fluxcd/cli-utils/pkg/kstatus/status"

	"github.com/atollhq/atoll/fleet/api/wire"
)

// reasonPostponed is on the conditions of a ClusterVersion while UpgradeGate is closed (pkg/upgrade/rolling).
const reasonPostponed = "Postponed"

// upgradePostponed reports whether one of the objects is a ClusterVersion that waits for UpgradeGate.
func (c *cluster) upgradePostponed(ctx context.Context, objects []ref) bool {
	i := slices.IndexFunc(objects, func(r ref) bool { return r.groupKind() == "atoll.dev/ClusterVersion" })
	if i < 0 {
		return false
	}
	live, err := c.get(ctx, objects[i].gvk(), "", objects[i].Name)
	if err != nil || live == nil || !isObserved(live) {
		return false
	}
	o, err := status.GetObjectWithConditions(live.Object)
	return err == nil && slices.ContainsFunc(o.Status.Conditions, func(c status.BasicCondition) bool { return c.Reason == reasonPostponed })
}

// notePostponed adds to a status why the app's upgrade waits, and moves the start of its trial for the next leader.
func (w *worker) notePostponed(ctx context.Context, key string, s *appState, st *wire.AppStatus) error {
	if !s.postponed || st.State != wire.StateProgressing {
		return nil
	}
	if d, err := upgradeDecision(ctx, w.cfg, w.depot, st.Name); err == nil { // the text has the reason in any case
		st.Wait = wire.Wait{Reason: d.Reason, Until: d.Until}
	}
	if s.trial.Trying != key || time.Since(s.trial.Since) < deadline(s.progress)/10 {
		return nil
	}
	s.trial.Since = time.Now().UTC()
	return s.trial.write(ctx, w.cfg.KV, st.Name, w.epoch)
}
