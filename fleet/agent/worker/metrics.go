package worker

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/atollhq/atoll/fleet/agent/health"
	"github.com/atollhq/atoll/fleet/agent/message"
	"github.com/atollhq/atoll/fleet/agent/metrics"
	"github.com/atollhq/atoll/fleet/api/wire"
)

// judgeMetrics adds the metric rules to the status of an app that is otherwise healthy. A rule may need a night's
// events before it can decide. The release is already the good one by then, so that wait has no deadline and blocks no
// other app. back means that run is not the wanted release.
func (w *Worker) judgeMetrics(ctx context.Context, run wire.App, back bool, s *appState, st *wire.AppStatus) (again time.Duration, err error) {
	// A release without rules needs the meter too, to end a breach of the release before it.
	if s.meter == nil {
		if s.meter, err = metrics.Load(ctx, w.cfg.KV, run.Name); err != nil {
			return 0, err
		}
	}
	key, t := run.Key(), s.trial
	s.meter.Follow(key, s.rules, health.Deadline(s.progress), time.Now())
	if again = w.cfg.Pace.Probe; s.disturbance == "" && !s.spared {
		again = s.meter.Scrape(ctx, s.c, w.cfg.Pace)
	}
	if err := s.meter.Save(ctx, w.cfg.KV, w.epoch); err != nil { // at worst the next leader measures again
		w.log.Warn("figures of metric rules not stored", "app", run.Name, "err", err)
	}
	m := s.meter.Status(time.Now())
	if s.metricWarnings = m.Warnings; back || m.Verdict == "" {
		return again, nil
	}
	if m.RollBack && t.Fallback != nil && !s.holds() {
		t.Good, t.Before, t.Fallback = t.Fallback, nil, nil
		return 0, w.goBack(ctx, run, key, wire.AppStatus{}.WithMetrics(m.Verdict, m.Figures).Text, s, st)
	}
	if m.RollBack {
		m.Figures = message.Join(m.Figures, "the site has no earlier release to return to")
	}
	if *st = st.WithMetrics(m.Verdict, m.Figures); m.Failed {
		st.State = wire.StateDegraded
	}
	if m.Settled && t.Fallback != nil {
		t.Fallback = nil
		return again, t.Write(ctx, w.cfg.KV, run.Name, w.epoch)
	}
	return again, nil
}

// fallbackFor returns the new Trial.Fallback when a replaces the good release. That good release may not have passed
// its own metric rules yet. It is then no place to return to, and a inherits its fallback.
func (s *appState) fallbackFor(a wire.App) *wire.App {
	t := s.trial
	to := cmp.Or(t.Fallback, t.Good)
	enforced := slices.ContainsFunc(s.rules, func(r wire.HealthRule) bool { return r.Metrics.Enforced() })
	// The record holds the secrets of all three releases, and has to fit into one value of the datastore.
	if !enforced || to.Key() == a.Key() || len(to.Secrets)+len(t.Good.Secrets)+len(a.Secrets) > wire.MaxSecrets {
		return nil
	}
	return to
}
