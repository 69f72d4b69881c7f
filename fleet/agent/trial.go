package agent

import (
	"bytes"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/atollhq/atoll/fleet/api/wire"
)

// trial is what a site remembers of an app to judge its releases by itself: the last that was well, and how the wanted one does. It is in the
// site's datastore, so that a power cut in the middle does not begin the judgement anew, and whichever server leads next goes on with it.
type trial struct {
	Good   *wire.App `json:"good,omitempty"`   // as it was wanted when it was well
	Before *wire.App `json:"before,omitempty"` // the good one before, until Good has shown that it stays well
	Trying string    `json:"trying,omitempty"` // wantKey of what is tried
	Since  time.Time `json:"since,omitzero"`   // when that began
	Bad    string    `json:"bad,omitempty"`    // wantKey of what failed; it is not tried again until something else is wanted
	Reason string    `json:"reason,omitempty"` // why
	// Previous is the good release before Good, without its secrets. Its bundle and images stay, so that an undo
	// downloads nothing.
	Previous *wire.App `json:"previous,omitempty"`
	// Restored is set while Good comes from a backup and no other release has been tried in this cluster.
	Restored bool `json:"restored,omitempty"`

	revision int64
}

const keyTrial = "trial/"

func readTrial(ctx context.Context, kv KV, app string) (*trial, error) {
	data, revision, err := kv.Get(ctx, keyTrial+app)
	if err != nil {
		return nil, err
	}
	if err := trialFormat.Check("the health record of "+app, data); err != nil {
		return nil, err
	}
	t := &trial{}
	if data != nil {
		if err := wire.Unmarshal(data, t); err != nil {
			t = &trial{} // it can be judged anew
		}
	}
	t.revision = revision
	return t, nil
}

// write keeps the trial, if it is still as it was read. After an error it has to be read again.
func (t *trial) write(ctx context.Context, kv KV, app string, epoch uint64) error {
	if err := fence(ctx, kv, app, epoch); err != nil {
		return err
	}
	data, err := trialFormat.Marshal(t)
	if err != nil {
		return err
	}
	ok, err := kv.Put(ctx, keyTrial+app, data, t.revision)
	if err != nil {
		return fmt.Errorf("note how %s does: %w", app, err)
	}
	if !ok {
		return errOvertaken
	}
	_, t.revision, err = kv.Get(ctx, keyTrial+app)
	return err
}

// goodBundles are those that apps may go back to.
func goodBundles(ctx context.Context, kv KV) ([]wire.Digest, error) {
	keys, err := kv.List(ctx, keyTrial)
	if err != nil {
		return nil, err
	}
	var out []wire.Digest
	for _, key := range keys {
		t, err := readTrial(ctx, kv, strings.TrimPrefix(key, keyTrial))
		if err != nil {
			return nil, err
		}
		for _, a := range t.kept() {
			out = append(out, a.Bundle)
		}
	}
	return out, nil
}

// kept lists the good releases that a rollback or an undo may return to.
func (t *trial) kept() (apps []wire.App) {
	for _, a := range []*wire.App{t.Good, t.Before, t.Previous} {
		if a != nil && a.Bundle.Valid() {
			apps = append(apps, *a)
		}
	}
	return apps
}

// effective is what is to run: what is wanted, or, when that has failed here, the last that was well.
func (t *trial) effective(a wire.App, key string) (run wire.App, back bool) {
	if t.Bad == key && t.Good != nil {
		return *t.Good, true
	}
	return a, false
}

// open tells whether the wanted one has yet to show that it is well, with one to go back to.
func (t *trial) open(key string) bool {
	return t.Good != nil && t.Bad != key && wantKey(*t.Good) != key
}

// watched tells whether the wanted one is the good one, and has yet to show that it stays well.
func (t *trial) watched(key string) bool {
	return t.Before != nil && wantKey(*t.Good) == key
}

// try notes that something is tried from now on.
func (w *worker) try(ctx context.Context, app, key string, s *appState) error {
	t := s.trial
	if t.Before != nil && !t.watched(key) { // the next release is here before the last one has shown that it stays well
		if s.said == wire.StateProgressing || s.said == wire.StateDegraded {
			t.Good = t.Before
		}
		t.Before = nil
	}
	if t.Trying == key || !t.open(key) {
		return nil
	}
	t.Trying, t.Since, t.Bad, t.Reason, t.Restored = key, time.Now().UTC(), "", "", false
	return t.write(ctx, w.cfg.KV, app, w.epoch)
}

// passed notes that what is wanted is well. The good one before is kept while this one is watched, unless there is no way back to it.
func (w *worker) passed(ctx context.Context, a wire.App, key string, s *appState) error {
	t := s.trial
	// Secrets may have been sealed anew, to another key.
	if t.Good != nil && wantKey(*t.Good) == key && bytes.Equal(t.Good.Secrets, a.Secrets) && t.Trying == "" && t.Bad == "" && !t.Restored {
		return nil
	}
	if t.Trying == key && s.runs() && !s.progress.Hold && len(t.Good.Secrets)+len(a.Secrets) <= wire.MaxSecrets { // both are in one value
		t.Before = t.Good
	}
	if t.Good != nil && wantKey(*t.Good) != key {
		previous := *t.Good
		previous.Secrets, t.Previous = nil, &previous
	}
	w.depot.protect(a.Bundle)
	good := a
	t.Good, t.Trying, t.Bad, t.Reason, t.Restored = &good, "", "", "", false
	if t.Before == nil {
		t.Since = time.Time{}
	}
	return t.write(ctx, w.cfg.KV, a.Name, w.epoch)
}

// settle ends the watch over a release that has stayed well.
func (w *worker) settle(ctx context.Context, app, key string, s *appState) error {
	if !s.trial.watched(key) || !s.settled() {
		return nil
	}
	s.trial.Before = nil
	return s.trial.write(ctx, w.cfg.KV, app, w.epoch)
}

// failed notes that what is wanted is bad here: from the next look on the last good one runs.
func (w *worker) failed(ctx context.Context, a wire.App, key, reason string, t *trial) error {
	if t.watched(key) {
		t.Good, t.Before = t.Before, nil
	}
	t.Bad, t.Reason, t.Trying = key, wire.OneLine(reason), ""
	if err := t.write(ctx, w.cfg.KV, a.Name, w.epoch); err != nil {
		return err
	}
	w.log.Warn("app goes back to its last good release", "app", a.Name, "bundle", a.Bundle.Short(), "good", t.Good.Bundle.Short(), "reason", t.Reason)
	return nil
}

// deadline is how long an app may take.
func deadline(p wire.Progress) time.Duration {
	if p.Deadline > 0 {
		return p.Deadline
	}
	return defaultDeadline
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
	return time.Since(s.triedAt)-s.pulled > deadline(s.progress)
}

// late says when a time that the app may take is over. Once a release was well, rules with less time than the app have no say in going back from it:
// a line that is gone for a minute is no reason.
func (s *appState) late(key string) func(time.Duration) bool {
	switch {
	case s.trial.Trying == key:
		return func(d time.Duration) bool { return s.spent(d) > d }
	case s.trial.watched(key):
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
	return slices.ContainsFunc(s.objects, func(r ref) bool { return r.Group == "apps" })
}

// settled tells whether what is watched stays well: the time that it had to become well is over, and for half of that it was well without a break.
// A program that waits half a minute for its database, and then ends, looks well again and again.
func (s *appState) settled() bool {
	return s.watchedLong() && !s.wellAt.IsZero() && time.Since(s.wellAt) > deadline(s.progress)/2
}

// steady lets a verdict on what is tried pass once it has been good for as long as Pace.Steady: a program that ends some seconds after its start looks
// well until then.
func (s *appState) steady(v verdict, now time.Time, trying bool, long time.Duration) verdict {
	if v.state != wire.StateHealthy || !s.runs() {
		s.wellAt = time.Time{}
		return v
	}
	if s.wellAt.IsZero() {
		s.wellAt = now
	}
	if trying && now.Sub(s.wellAt) < long {
		return verdict{wire.StateProgressing, "runs, and is watched for a moment"}
	}
	return v
}
