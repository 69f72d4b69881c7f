package worker

import (
	"context"
	"slices"
	"time"

	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"

	"github.com/atollhq/atoll/fleet/agent/internal/probation"
	"github.com/atollhq/atoll/fleet/agent/internal/records"
	"github.com/atollhq/atoll/fleet/api/wire"
)

// Phase implements probation.Config.Phase.
func (w *Worker) Phase(app string, removal bool) probation.Phase {
	return w.Facts(app, removal).Phase
}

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

// noteReturn finds out whether the active release with this key is the rollback of a change that stopped the trade.
// Such a release is not tried: it is the good one again, however healthy the app was with the change.
func (w *Worker) noteReturn(ctx context.Context, app, key string, s *appState) error {
	p, err := records.ReadProbation(ctx, w.cfg.KV, app)
	if s.undoes = nil; err != nil || !p.ReturnsTo(key) {
		return err
	}
	s.undoes = p
	t := s.trial
	if key == "" || records.KeyOf(t.Good) == key && t.Trying == "" {
		return nil
	}
	t.Good, t.Before, t.Fallback, t.Trying, t.Bad, t.Reason = p.Before, nil, nil, "", "", ""
	return t.Write(ctx, w.cfg.KV, app, w.epoch)
}

// undoing returns the failed change that the app is being taken back from, or nil. Only the look at that app may ask.
func (w *Worker) undoing(app string) *records.Probation {
	w.mu.Lock()
	defer w.mu.Unlock()
	if s := w.apps[app]; s != nil {
		return s.undoes
	}
	return nil
}

// rollbackGuards let a rollback delete whatever the change has added, or the shop would stay closed, except for data.
func rollbackGuards() wire.Guards { return wire.Guards{MaxDeletePercent: 100} }

// predates reports whether an object was at the site before a new app took the object over. p may be nil.
func predates(live *unstructured.Unstructured, p *records.Probation) bool {
	const clockSkew = 5 * time.Second // between the site's servers
	return p != nil && p.Before == nil && live.GetCreationTimestamp().Time.Before(p.Since.Add(-clockSkew))
}

// withFailedGuards is recreationGuards for a change that stopped the trade.
func (w *Worker) withFailedGuards(guards wire.Guards, s *appState) wire.Guards {
	if s.undoes != nil && s.undoes.Bundle != "" {
		if failed, err := w.depot.Bundle(s.undoes.Bundle); err == nil {
			guards.AllowDelete = slices.Concat(guards.AllowDelete, failed.Guards.AllowDelete)
		}
	}
	return guards
}
