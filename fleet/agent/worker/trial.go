package worker

import (
	"bytes"
	"context"
	"slices"
	"time"

	"github.com/atollhq/atoll/fleet/agent/cluster"
	"github.com/atollhq/atoll/fleet/agent/health"
	"github.com/atollhq/atoll/fleet/agent/records"
	"github.com/atollhq/atoll/fleet/api/wire"
)

// try begins the trial of the release with this key, unless the trial is under way or there is no good release to
// return to.
func (w *Worker) try(ctx context.Context, app, key string, s *appState) error {
	t := s.trial
	// The previous release was still being watched when this one arrived. If it is unhealthy now, it is no place to
	// return to, and the release before it becomes the good one again.
	if t.Before != nil && !t.Watched(key) {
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

// passed records that the wanted release is healthy, which makes it the good one. It can still fail while it is
// watched, so the former good release is kept as Before if a rollback to that is possible.
func (w *Worker) passed(ctx context.Context, a wire.App, key string, s *appState) error {
	t := s.trial
	// The hub may have sealed the same release's secrets to a new key. The record then needs the new ones.
	if t.Good != nil && t.Good.Key() == key && bytes.Equal(t.Good.Secrets, a.Secrets) && t.Trying == "" && t.Bad == "" && !t.Restored {
		return nil
	}
	// The record holds the secrets of both releases, and has to fit into one value of the datastore.
	if t.Trying == key && s.runs() && !s.holds() && len(t.Good.Secrets)+len(a.Secrets) <= wire.MaxSecrets {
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

// settle stops watching a release that has stayed healthy. From then on the app's health causes no rollback.
func (w *Worker) settle(ctx context.Context, app, key string, s *appState) error {
	if !s.trial.Watched(key) || !s.settled() {
		return nil
	}
	s.trial.Before = nil
	return s.trial.Write(ctx, w.cfg.KV, app, w.epoch)
}

// failed records that the wanted release has failed at this site. The next reconcile applies the good release.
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

// spent returns how much of the deadline most the release on trial has used, not counting the time of image pulls.
//
// A power cut does not restart the deadline, or a release that crashes the nodes would never be rolled back. But pods
// need time to start after a cut, and the clock may have jumped. So at most half of the deadline is counted from before
// this server took over.
func (s *appState) spent(most time.Duration) time.Duration {
	seen := time.Since(s.triedAt)
	return min(max(seen, time.Since(s.trial.Since)), seen+most/2) - s.pulled
}

// watchedLong reports whether the deadline of a watched release is over. A shop may switch off right after an update,
// and its pods then have to start again in the morning. So only the time that this server has seen counts.
func (s *appState) watchedLong() bool {
	return time.Since(s.triedAt)-s.pulled > health.Deadline(s.progress)
}

// late returns the test of whether a health rule's time limit is over. A rule may have a shorter limit than the app.
// Once the release has been healthy, only the app's deadline counts, so that an uplink that is down for a minute causes
// no rollback.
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

// waitForImages adds up the time in which pods have waited only for their images. That time does not count towards the
// deadline, because a slow uplink is no fault of the release.
func (s *appState) waitForImages(pulls bool, now time.Time) {
	if pulls && !s.pullsAt.IsZero() {
		s.pulled = min(s.pulled+now.Sub(s.pullsAt), wire.PullMost)
	}
	s.pullsAt = time.Time{}
	if pulls {
		s.pullsAt = now
	}
}

// runs reports whether the app has long-running workloads.
func (s *appState) runs() bool {
	return slices.ContainsFunc(s.objects, func(r cluster.Ref) bool { return r.Group == "apps" })
}

// settled reports whether a watched release can be trusted: its deadline is over, and it has been healthy without a
// break for half of the deadline. A container that waits half a minute for its database and then exits looks healthy
// again after each restart, so one healthy moment is not enough.
func (s *appState) settled() bool {
	return s.watchedLong() && !s.wellAt.IsZero() && time.Since(s.wellAt) > health.Deadline(s.progress)/2
}

// steady delays a healthy verdict on the release on trial until it has held for the time long. A container that exits a
// few seconds after its start looks healthy until then.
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
