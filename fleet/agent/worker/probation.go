package worker

import (
	"slices"
	"time"

	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"

	"github.com/atollhq/atoll/fleet/agent/records"
	"github.com/atollhq/atoll/fleet/api/wire"
)

// ScaledDown names the apps that somebody has stopped by hand, as for the restore of a claim, in order.
func (w *Worker) ScaledDown() (apps []string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for name, s := range w.apps {
		if s.scaledDown.Load() {
			apps = append(apps, name)
		}
	}
	slices.Sort(apps)
	return apps
}

// stateOf returns what the worker remembers of an app. The reconcile of another app may read only atomic fields.
func (w *Worker) stateOf(app string) *appState {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.apps[app]
}

// rollbackGuards returns the guards for the rollback of a change that has stopped the trade. The shop stays closed
// until the rollback is through, so it may delete whatever the change has added, except for data.
func rollbackGuards() wire.Guards { return wire.Guards{MaxDeletePercent: 100} }

// predates reports whether an object was at the site before a new app took the object over. p may be nil.
func predates(live *unstructured.Unstructured, p *records.Probation) bool {
	const clockSkew = 5 * time.Second // between the site's servers
	return p != nil && p.Before == nil && live.GetCreationTimestamp().Time.Before(p.Since.Add(-clockSkew))
}

// withFailedGuards is recreationGuards for a change that stopped the trade.
func (w *Worker) withFailedGuards(guards wire.Guards, s *appState) wire.Guards {
	if s.placement.undoes != nil && s.placement.undoes.Bundle != "" {
		if failed, err := w.depot.Bundle(s.placement.undoes.Bundle); err == nil {
			guards.AllowDelete = slices.Concat(guards.AllowDelete, failed.Guards.AllowDelete)
		}
	}
	return guards
}
