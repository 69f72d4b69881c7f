package activator

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/atollhq/atoll/fleet/agent/depot"
	"github.com/atollhq/atoll/fleet/agent/records"
	"github.com/atollhq/atoll/fleet/api/wire"
)

// retry carries out the hub's new requests to try rolled-back releases again. It only makes the site forget a failure.
// The release is then a change like any other, which is staged, waits for its window and its turn, and is judged.
//
// The requests are recorded after that, and before the review activates anything. So a power cut in between repeats
// only the forgetting, and never an attempt.
func (a *Activator) retry(ctx context.Context, assigned *wire.Desired) error {
	if assigned == nil || len(assigned.Retries) == 0 {
		return nil
	}
	done, err := records.ReadRetries(ctx, a.depot.KV)
	if err != nil {
		return err
	}
	before := maps.Clone(done.Requests)
	for _, name := range slices.Sorted(maps.Keys(assigned.Retries)) {
		if assigned.Retries[name] <= done.Requests[name] {
			continue
		}
		finished, err := a.forgetFailure(ctx, assigned, name)
		if err != nil {
			return fmt.Errorf("retry app %s: %w", name, err)
		}
		if finished {
			done.Requests[name] = assigned.Retries[name]
		}
	}
	if maps.Equal(before, done.Requests) {
		return nil
	}
	if err := done.Write(ctx, a.depot.KV); err != nil {
		return err
	}
	return a.rollBack(ctx) // puts back what a search had taken back
}

// forgetFailure ends both kinds of rollback of an app's assigned release, or of its removal. finished is false while the
// worker is still rolling back: hooks must not be cut off, and a failed hook is run again only after another action.
func (a *Activator) forgetFailure(ctx context.Context, assigned *wire.Desired, name string) (finished bool, err error) {
	if a.active == nil { // a site that is restored from a backup gets the requests that its predecessor has carried out
		return true, nil
	}
	key := ""
	if app, has := depot.ByName(assigned)[name]; has {
		key = app.Key()
	}
	if a.cfg.Judge != nil && a.cfg.Judge.Rejects(name, key) {
		a.cfg.Log.Info("release is tried again on request", "app", name)
		if err := a.cfg.Judge.TryAgain(ctx, name); err != nil {
			return false, err
		}
	}
	t, err := records.ReadTrial(ctx, a.depot.KV, name)
	if err != nil || key == "" || t.Bad != key || t.Good == nil {
		return true, err
	}
	if active, runs := depot.ByName(a.active)[name]; runs && active.Key() == key {
		if st, known := a.states.Of(name); !known || st.State == wire.StatePending || st.State == wire.StateProgressing {
			return false, nil
		}
		// The good release runs already. Unless it is also the active one, the worker would retry at once.
		if err := a.replace(ctx, map[string]*wire.App{name: t.Good}); err != nil {
			return false, err
		}
	}
	a.cfg.Log.Info("release is tried again on request", "app", name)
	return true, a.cfg.ForgetFailure(ctx, name, key)
}
