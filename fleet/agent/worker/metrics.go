package worker

import (
	"context"
	"time"

	"github.com/atollhq/atoll/fleet/agent/health"
	"github.com/atollhq/atoll/fleet/agent/message"
	"github.com/atollhq/atoll/fleet/agent/metrics"
	"github.com/atollhq/atoll/fleet/agent/probation"
	"github.com/atollhq/atoll/fleet/api/wire"
)

// measure adds the metric rules to the status of an app that is otherwise healthy. A rule may need a night's
// events before it can decide. The release is already the good one by then, so that wait has no deadline and blocks no
// other app. back means that run is not the wanted release.
func (w *Worker) measure(ctx context.Context, run wire.App, back bool, s *appState, st *wire.AppStatus) (again time.Duration, err error) {
	// A release without rules needs the meter too, to end a breach of the release before it.
	if s.meter == nil {
		if s.meter, err = metrics.Load(ctx, w.cfg.KV, run.Name); err != nil {
			return 0, err
		}
	}
	s.meter.Follow(run.Key(), s.rules, health.Deadline(s.progress), time.Now())
	if again = w.cfg.Pace.Probe; s.disturbance == "" && !s.spared {
		again = s.meter.Scrape(ctx, s.c, w.cfg.Requests, w.cfg.Pace)
	}
	if err := s.meter.Save(ctx, w.cfg.KV, w.epoch); err != nil { // at worst the next leader measures again
		w.log.Warn("figures of metric rules not stored", "app", run.Name, "err", err)
	}
	m := s.meter.Status(time.Now())
	if s.metricWarnings = m.Warnings; back || m.Verdict == "" {
		return again, nil
	}
	if m.RollBack {
		reason := wire.AppStatus{}.WithMetrics(m.Verdict, m.Figures).Text
		if back, err := w.submit(ctx, run, probation.Breached, reason, s, st); back || err != nil {
			return 0, err
		}
		m.Figures = message.Join(m.Figures, "the site has no earlier release to return to")
	}
	if *st = st.WithMetrics(m.Verdict, m.Figures); m.Failed {
		st.State = wire.StateDegraded
	}
	if m.Settled {
		_, err = w.submit(ctx, run, probation.RulesSettled, "", s, st)
	}
	return again, err
}
