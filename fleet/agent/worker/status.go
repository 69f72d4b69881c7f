package worker

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/atollhq/atoll/fleet/agent/activator"
	"github.com/atollhq/atoll/fleet/agent/cluster"
	"github.com/atollhq/atoll/fleet/agent/depot"
	"github.com/atollhq/atoll/fleet/agent/health"
	"github.com/atollhq/atoll/fleet/agent/message"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/secrets"
	"github.com/atollhq/atoll/internal/prose"
)

// warningCheck lists what does not work among an app's objects now, and is no reason to fail a release. Each new text
// is sent to the hub, so a text has no counter, age or pod name.
type warningCheck func() ([]string, error)

// warningChecks are in order of urgency, because the end of a long status is cut off.
func (w *Worker) warningChecks(ctx context.Context, app string, s *appState) []warningCheck {
	c, refs := w.clientOf(app), s.objects
	return []warningCheck{
		func() ([]string, error) { return health.ClaimWarnings(ctx, c, w.cfg.KV, w.cfg.Volumes, app, refs) },
		func() ([]string, error) { return health.CertificateWarnings(ctx, c, refs, s.sources) },
		func() ([]string, error) { return health.CronJobWarnings(ctx, c, refs) },
	}
}

// checkWarnings returns an app's warnings as one text. A check that fails keeps its last result, so that an outage of
// the API resolves no alert.
func (w *Worker) checkWarnings(ctx context.Context, app string, s *appState) string {
	checks := w.warningChecks(ctx, app, s)
	if s.warnings == nil {
		s.warnings = make([][]string, len(checks))
	}
	for i, check := range checks {
		found, err := check()
		if err != nil {
			w.log.Debug("warnings not checked", "app", app, "err", err)
			continue
		}
		s.warnings[i] = found
	}
	all := append(slices.Concat(s.warnings...), s.metricWarnings...)
	if stuck := w.terminationWarning(ctx, s.teardown.last.terminating); stuck != "" {
		all = append(all, stuck)
	}
	text := secrets.Redact(message.Join(all...), s.hidden)
	if len(all) > 1 {
		text = fmt.Sprintf("%d problems: %s", len(all), text)
	}
	return text
}

// remark returns the status text of a healthy app.
func (s *appState) remark() string {
	note := message.Join(append([]string{s.note}, s.remarks...)...)
	if t := &s.teardown; t.waits != "" {
		note = message.Join("not deleted yet: "+listRefs(t.last.deferred), t.waits, note)
	}
	if len(s.alone) == 0 {
		return note
	}
	text := fmt.Sprintf("left as they are (%s: ignore): %s", cluster.AnnotationDrift, prose.Some(s.alone, 3))
	return message.Join(note, text)
}

// notePostponed adds to a status why the app's upgrade waits. The next leader would count that wait against the
// deadline, so the stored start of the trial is moved forward from time to time.
func (w *Worker) notePostponed(ctx context.Context, key string, s *appState, st *wire.AppStatus) error {
	if !s.postponed || st.State != wire.StateProgressing {
		return nil
	}
	if d, err := activator.UpgradeDecision(ctx, w.cfg.Now, w.depot, st.Name); err == nil { // the text has the reason in any case
		st.Wait = wire.Wait{Reason: d.Reason, Until: d.Until}
	}
	if s.trial.Trying != key || time.Since(s.trial.Since) < health.Deadline(s.progress)/10 {
		return nil
	}
	s.trial.Since = time.Now().UTC()
	return s.trial.Write(ctx, w.cfg.KV, st.Name, w.epoch)
}

// serves reports whether some release of an app runs and is healthy, be it the assigned one or not.
func (w *Worker) serves(name string) bool {
	st, _ := w.states.Of(name)
	w.mu.Lock()
	s := w.apps[name]
	w.mu.Unlock()
	return health.Serves(st) || st.State == wire.StateRolledBack || (st.State == wire.StateWaiting && s != nil && s.goodServes.Load())
}

// stopped reports whether a recovery order keeps the site's apps from running. If so, it reports the app as waiting,
// and the caller leaves its objects alone.
func (w *Worker) stopped(want *wire.Desired, name string, s *appState) bool {
	why := ""
	if w.Orders != nil {
		why = w.Orders.WhyStopped()
	}
	if why == "" {
		// The order has ended. The app is applied again, and has its whole deadline to start.
		if s.wasStopped {
			s.wasStopped, s.done, s.tried, s.clock.WellAt = false, "", "", time.Time{}
		}
		return false
	}
	s.wasStopped = true
	s.goodServes.Store(false)
	if app, wanted := depot.ByName(want)[name]; wanted {
		was, _ := w.states.Of(name)
		w.say(app, wire.AppStatus{Name: name, Wanted: app.Bundle, Bundle: was.Bundle, Objects: was.Objects, State: wire.StateWaiting, Text: why})
	}
	return true
}

// Progress reports, for an order to run, whether all assigned apps serve.
func (w *Worker) Progress() wire.OrderProgress {
	assigned := w.depot.Assigned()
	if assigned == nil {
		return wire.OrderProgress{Text: "waiting for the site's release"}
	}
	var texts, behind []string
	failed := false
	for _, app := range assigned.Apps {
		switch st, _ := w.states.Of(app.Name); {
		case w.states.Rejected(app.Name) != "" && (st.Wanted == "" || w.serves(app.Name)):
			behind = append(behind, fmt.Sprintf("%s (rolled back: %s)", app.Name, w.states.Rejected(app.Name)))
		case !w.serves(app.Name):
			texts = append(texts, strings.TrimSuffix(fmt.Sprintf("app %s is %s: %s", app.Name, cmp.Or(st.State, wire.StatePending), st.Text), ": "))
			failed = failed || st.State == wire.StateFailed || st.State == wire.StateDegraded
		case !health.Works(st.State) || st.Bundle != app.Bundle:
			behind = append(behind, fmt.Sprintf("%s (%s)", app.Name, cmp.Or(st.Text, "the assigned release is not active yet")))
		}
	}
	if len(texts) == 0 {
		return wire.OrderProgress{Done: true, Text: strings.Join(behind, ", ")}
	}
	return wire.OrderProgress{Failed: failed, Text: message.Join(texts...)}
}
