package region

import (
	"context"
	"errors"
	"strings"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/atollhq/atoll/fleet/api/hubapi/regionapi"
	"github.com/atollhq/atoll/fleet/hub/rollout/assignment"
	"github.com/atollhq/atoll/internal/loop"
	"github.com/atollhq/atoll/internal/prose"
	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/internal/retry"
)

// refusal is why the ordered release was not made. The pull is repeated, because the cause may be repaired here.
type refusal struct {
	release regionapi.Release
	text    string
	again   time.Time
}

func (r *Region) keepPulling(ctx context.Context) {
	tick := time.NewTicker(steerEvery)
	defer tick.Stop()
	backoff := retry.Backoff{First: 5 * time.Second, Max: time.Minute}
	for loop.WaitUntil(ctx, r.pulls, tick.C) {
		order := r.currentOrder()
		if order == nil {
			continue
		}
		last := r.refusal.Load()
		if last == nil || last.release != order.Release {
			last = &refusal{}
			backoff.Reset()
		}
		if time.Now().Before(last.again) {
			continue
		}
		switch err := r.follow(ctx, order); {
		case err == nil:
			r.refusal.Store(nil)
		case ctx.Err() == nil && !errors.Is(err, errStarting) && !apierrors.IsConflict(err):
			text := explain(err)
			if text != last.text {
				r.cfg.Log.Error("the parent's release is not made", "release", order.Release.Name, "err", text)
			}
			r.refusal.Store(&refusal{order.Release, text, time.Now().Add(backoff.Next())})
		}
	}
}

func explain(err error) string {
	text := err.Error()
	if try := remedy.Of(err); try != "" && !strings.Contains(text, try) {
		text += "; try: " + try
	}
	return prose.Truncate(strings.Join(strings.Fields(text), " "), 700)
}

// follow makes the ordered release, under the parent's name for it.
func (r *Region) follow(ctx context.Context, order *regionapi.Order) error {
	if r.cfg.Ledger().Loading { // so is the catalog
		return errStarting
	}
	number, ok := assignment.ReleaseNumber(order.Release.Name)
	newest := r.cfg.Catalog.Get(r.cfg.Catalog.Newest())
	// A parent that was restored from a backup orders old releases, and must not take the sites back to them.
	if !ok || number <= newest.Number || order.Release.Commit == newest.Commit {
		return nil
	}
	// First, so that the new release builds on a halt or an undo that the region has missed.
	if err := r.applySteering(ctx, order); err != nil {
		return err
	}
	if r.queueLags(order) {
		return errStarting
	}
	if err := r.cfg.Sites.SkipReleases(ctx, number-1); err != nil {
		return err
	}
	if err := r.cfg.Pull(ctx, r.link, order.Release.Commit); err != nil {
		return err
	}
	if r.cfg.Catalog.Get(r.cfg.Catalog.Newest()).Commit != order.Release.Commit {
		return remedy.Wrap(errors.New("the commit is accepted, but not released yet"), "`kubectl get source fleet` at the region says why")
	}
	return nil
}

// queueLags reports whether a queued rollout is about to start. The next release could replace that rollout, although
// the parent still expects the region to run it.
func (r *Region) queueLags(order *regionapi.Order) bool {
	release, rollouts, err := r.active()
	s, known := order.Steering[release.Commit]
	if err != nil || !known {
		return false
	}
	ledger := r.cfg.Ledger()
	for _, one := range rollouts {
		queued := ledger.Find(one.Name)
		if queued == nil || !queued.Queued() || len(queued.Apps) == 0 {
			continue
		}
		o, current := steer(one.object, &one.Rollout, s, release.Name, r.has), ledger.CurrentRollout(queued.Apps[0])
		awaitsTurn := o.Annotations[annotationStop] == string(regionapi.Wait) && o.Spec.Reason == assignment.ReasonAwaitsTurn
		if (awaitsTurn || !stopped(o)) && (current == nil || current.Approves()) {
			return true
		}
	}
	return false
}
