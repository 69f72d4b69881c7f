package worker

import (
	"bytes"
	"context"
	"slices"
	"time"

	"github.com/atollhq/atoll/fleet/agent/internal/cluster"
	"github.com/atollhq/atoll/fleet/agent/internal/health"
	"github.com/atollhq/atoll/fleet/agent/internal/records"
	"github.com/atollhq/atoll/fleet/api/wire"
)

// try notes that something is tried from now on.
func (w *Worker) try(ctx context.Context, app, key string, s *appState) error {
	t := s.trial
	if t.Before != nil && !t.Watched(key) { // the next release is here before the last one has shown that it stays well
		if s.said == wire.StateProgressing || s.said == wire.StateDegraded {
			t.Good = t.Before
		}
		t.Before = nil
	}
	if t.Trying == key || !t.Open(key) {
		return nil
	}
	t.Trying, t.Since, t.Bad, t.Reason, t.Restored = key, time.Now().UTC(), "", "", false
	return t.Write(ctx, w.cfg.KV, app, w.epoch)
}

// passed notes that what is wanted is well. The good one before is kept while this one is watched, unless there is no way back to it.
func (w *Worker) passed(ctx context.Context, a wire.App, key string, s *appState) error {
	t := s.trial
	// Secrets may have been sealed anew, to another key.
	if t.Good != nil && t.Good.Key() == key && bytes.Equal(t.Good.Secrets, a.Secrets) && t.Trying == "" && t.Bad == "" && !t.Restored {
		return nil
	}
	if t.Trying == key && s.runs() && !s.progress.Hold && len(t.Good.Secrets)+len(a.Secrets) <= wire.MaxSecrets { // both are in one value
		t.Before = t.Good
	}
	if t.Good != nil && t.Good.Key() != key {
		t.Fallback = s.fallbackFor(a)
		previous := *t.Good
		previous.Secrets, t.Previous = nil, &previous
	}
	w.depot.Protect(a.Bundle)
	good := a
	t.Good, t.Trying, t.Bad, t.Reason, t.Restored = &good, "", "", "", false
	if t.Before == nil {
		t.Since = time.Time{}
	}
	return t.Write(ctx, w.cfg.KV, a.Name, w.epoch)
}

// settle ends the watch over a release that has stayed well.
func (w *Worker) settle(ctx context.Context, app, key string, s *appState) error {
	if !s.trial.Watched(key) || !s.settled() {
		return nil
	}
	s.trial.Before = nil
	return s.trial.Write(ctx, w.cfg.KV, app, w.epoch)
}

// failed notes that what is wanted is bad here: from the next look on the last good one runs.
func (w *Worker) failed(ctx context.Context, a wire.App, key, reason string, t *records.Trial) error {
	if t.Watched(key) {
		t.Good, t.Before = t.Before, nil
	}
	t.Bad, t.Reason, t.Trying = key, wire.OneLine(reason), ""
	if err := t.Write(ctx, w.cfg.KV, a.Name, w.epoch); err != nil {
		return err
	}
	w.log.Warn("app goes back to its last good release", "app", a.Name, "bundle", a.Bundle.Short(), "good", t.Good.Bundle.Short(), "reason", t.Reason)
	return nil
}

// spent is how much has passed of a time that the wanted release may take. A power cut does not begin it anew, or a release that brings down the
// boxes would stay; but half of it has to be seen by this server: pods need a while to start after a cut, and a clock may have jumped.
// What images took to come is not counted.
func (s *appState) spent(most time.Duration) time.Duration {
	seen := time.Since(s.triedAt)
	return min(max(seen, time.Since(s.trial.Since)), seen+most/2) - s.pulled
}

// watchedLong tells whether the time is over that a release which was well may take. Only what this server has seen counts: a shop that closes right after
// an update has its pods to start in the morning.
func (s *appState) watchedLong() bool {
	return time.Since(s.triedAt)-s.pulled > health.Deadline(s.progress)
}

// late says when a time that the app may take is over. Once a release was well, rules with less time than the app have no say in going back from it:
// a line that is gone for a minute is no reason.
func (s *appState) late(key string) func(time.Duration) bool {
	switch {
	case s.spared:
		return func(time.Duration) bool { return false }
	case s.trial.Trying == key:
		return func(d time.Duration) bool { return s.spent(d) > d }
	case s.trial.Watched(key):
		return func(time.Duration) bool { return s.watchedLong() }
	}
	return func(d time.Duration) bool { return time.Since(s.at)-s.pulled > d }
}

// waitForImages adds up the time in which pods have waited for their images and nothing else: slow lines are no fault of a release.
func (s *appState) waitForImages(pulls bool, now time.Time) {
	if pulls && !s.pullsAt.IsZero() {
		s.pulled = min(s.pulled+now.Sub(s.pullsAt), wire.PullMost)
	}
	s.pullsAt = time.Time{}
	if pulls {
		s.pullsAt = now
	}
}

// runs tells whether the app has pods that go on running.
func (s *appState) runs() bool {
	return slices.ContainsFunc(s.objects, func(r cluster.Ref) bool { return r.Group == "apps" })
}

// settled tells whether what is watched stays well: the time that it had to become well is over, and for half of that it was well without a break.
// A program that waits half a minute for its database, and then ends, looks well again and again.
func (s *appState) settled() bool {
	return s.watchedLong() && !s.wellAt.IsZero() && time.Since(s.wellAt) > health.Deadline(s.progress)/2
}

// steady lets a verdict on what is tried pass once it has been good for as long as Pace.Steady: a program that ends some seconds after its start looks
// well until then.
func (s *appState) steady(v health.Verdict, now time.Time, trying bool, long time.Duration) health.Verdict {
	if v.State != wire.StateHealthy || !s.runs() {
		s.wellAt = time.Time{}
		return v
	}
	if s.wellAt.IsZero() {
		s.wellAt = now
	}
	if trying && now.Sub(s.wellAt) < long {
		return health.Verdict{State: wire.StateProgressing, Text: "runs, and is watched for a moment"}
	}
	return v
}
