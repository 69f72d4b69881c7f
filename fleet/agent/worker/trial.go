package worker

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/atollhq/atoll/fleet/agent/cluster"
	"github.com/atollhq/atoll/fleet/agent/health"
	"github.com/atollhq/atoll/fleet/agent/probation"
	"github.com/atollhq/atoll/fleet/agent/records"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/internal/statustext"
)

// trialOf returns the judge's view of the release with this key.
func (s *appState) trialOf(key string) probation.Trial {
	return probation.Trial{
		Record: s.trial, Clock: &s.clock, Key: key,
		Hold: s.progress.Hold || s.placement.reason == asUndo, Deadline: health.Deadline(s.progress),
	}
}

// try begins the trial of the release with this key, if one is due.
func (w *Worker) try(ctx context.Context, app, key string, s *appState) error {
	t := s.trialOf(key)
	t.Supersede(s.said == wire.StateProgressing || s.said == wire.StateDegraded)
	if !t.Due() {
		return nil
	}
	inv, _, err := records.ReadInventory(ctx, w.cfg.KV, app)
	if err != nil {
		return err
	}
	serving, err := health.Serving(ctx, w.c, inv.Objects)
	if err != nil {
		return fmt.Errorf("find the published Services: %w", err)
	}
	t.Begin(serving, time.Now())
	return s.trial.Write(ctx, w.cfg.KV, app, w.epoch)
}

// submit reports a finding about the wanted release a to the judge, and stores its ruling. After a rollback, st says
// so, and the caller has to schedule the next reconcile at once, which applies the good release.
func (w *Worker) submit(ctx context.Context, a wire.App, found probation.Finding, reason string, s *appState, st *wire.AppStatus) (rolledBack bool, err error) {
	t := s.trialOf(a.Key())
	ruling := t.Rule(found, time.Now())
	switch ruling {
	case probation.Continue:
		return false, nil
	case probation.Pass:
		if !t.Pass(a, s.runs(), slices.ContainsFunc(s.rules, func(r wire.HealthRule) bool { return r.Metrics.Enforced() })) {
			return false, nil
		}
		w.depot.Protect(a.Bundle)
	case probation.EndWatch:
		t.EndWatch()
	case probation.EndMeasuring:
		t.EndMeasuring()
	case probation.RollBack:
		w.keepLog(ctx, a, s)
		t.RollBack(found, reason)
		w.log.Warn("app goes back to its last good release", "app", a.Name, "bundle", a.Bundle.Short(), "good", s.trial.Good.Bundle.Short(), "reason", s.trial.Reason)
		s.showRollback(st, wire.StateProgressing, "")
	}
	return ruling == probation.RollBack, s.trial.Write(ctx, w.cfg.KV, a.Name, w.epoch)
}

// showRollback makes st the status of a rejected release. state is that of the good one, and now is its problem.
func (s *appState) showRollback(st *wire.AppStatus, state wire.State, now string) {
	stage := wire.RolledBackFully
	switch state {
	case wire.StateHealthy:
		state = wire.StateRolledBack
	case wire.StateProgressing:
		stage = wire.RollingBack
	}
	st.State, st.Text = state, statustext.App{Rollback: stage, Reason: s.trial.Reason, Now: now}.Format()
	st.Facts = wire.AppFacts{Rollback: stage, StoppedTrade: s.trial.StoppedTrade}
}

// runs reports whether the app has long-running workloads.
func (s *appState) runs() bool {
	return slices.ContainsFunc(s.objects, func(r cluster.Ref) bool { return r.Group == "apps" })
}

// servicesHealth assesses the published Services that had ready pods before the release. One that waiting cannot help
// fails after Pace.Steady, in which another app of the same push may bring its pods.
func (w *Worker) servicesHealth(ctx context.Context, s *appState) health.Verdict {
	v := health.Verdict{State: wire.StateHealthy}
	for _, was := range s.trial.Serving {
		v = v.Worse(health.StillServing(ctx, w.c, was, s.objects))
	}
	if v.State != wire.StateDegraded {
		s.startup.cutOffAt = time.Time{}
		return v
	}
	if s.startup.cutOffAt.IsZero() {
		s.startup.cutOffAt = time.Now()
	}
	if time.Since(s.startup.cutOffAt) < w.cfg.Pace.Steady {
		v.State = wire.StateProgressing
	}
	return v
}
