package worker

import (
	"context"
	"errors"

	"github.com/atollhq/atoll/fleet/agent/records"
)

// ForgetFailure lets the release with a key be tried again, with its whole deadline, once that release is activated.
func (w *Worker) ForgetFailure(ctx context.Context, app, key string) error {
	defer w.expireTrial(app) // a write that returned an error may still have been stored
	for {
		t, err := records.ReadTrial(ctx, w.cfg.KV, app)
		if err != nil || t.Bad != key {
			return err
		}
		t.Bad, t.Reason = "", ""
		err = t.Write(ctx, w.cfg.KV, app, w.epoch)
		if !errors.Is(err, records.ErrOvertaken) { // the app's reconcile writes the same record
			return err
		}
	}
}

// expireTrial makes the app's next reconcile read the record again.
func (w *Worker) expireTrial(app string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if s := w.apps[app]; s != nil {
		s.trialExpired.Store(true)
		// The facts say that the release is withdrawn, and the judge would not suspect such a release.
		delete(w.facts, app)
		w.queue.Add(app)
	}
}

func (s *appState) dropExpiredTrial() {
	expired := s.trialExpired.Swap(false)
	if expired {
		s.trial, s.tried = nil, ""
	}
}
