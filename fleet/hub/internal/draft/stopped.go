package draft

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/atollhq/atoll/fleet/hub/internal/assignment"
	"github.com/atollhq/atoll/internal/prose"
)

// Content that was halted, held or undone stays stopped if a commit brings it again: by a revert of the fix, or with
// other targets. New content is a new attempt, and resuming is a user's statement that the content is good.

// stopOf returns the rollout whose stop applies to a changed app, or nil. Of the rollouts with the same content, the
// newest decides.
func (b *builder) stopOf(app string) (*assignment.Rollout, error) {
	var unstopped []*assignment.Rollout
	for _, r := range b.Ledger.Rollouts {
		switch {
		case !r.Brought(app), r.IsCopiedStop():
			continue
		case b.Ledger.StopOf(r, app) == "":
			unstopped = append(unstopped, r)
			continue
		}
		again, err := b.repeats(r, app)
		if err != nil {
			return nil, err
		}
		if !again {
			continue
		}
		for _, later := range unstopped {
			resumed, err := b.repeats(later, app)
			if err != nil || (resumed && !later.Queued()) {
				return nil, err
			}
		}
		return r, nil
	}
	return nil, nil
}

// repeats reports whether the new release would give some site what r introduced of an app. A commit that edits the
// values of a few sites says nothing about those of all others, so one such site is enough.
func (b *builder) repeats(r *assignment.Rollout, app string) (bool, error) {
	baseline, next := b.Ledger.BaselineOf(r, app), b.bundles[app]
	if r.Policy.Undo && r.Spec.Undo < baseline { // what the undo returned to is not stopped
		baseline = r.Spec.Undo
	}
	brought, err := b.State.Bundles(r.Spec.Release)
	if err != nil || !slices.ContainsFunc(next, func(bundle string) bool { return slices.Contains(brought[app], bundle) }) {
		return false, err
	}
	before, err := b.State.Bundles(baseline)
	if err != nil {
		return false, err
	}
	if !before.Has(app, brought[app]) { // r brought new bundles, and not just values or targets
		if !brought.Has(app, next) || before.Has(app, next) {
			return false, nil
		}
		// Site files may be the fix for a halt, but their author does not overrule a user who has stopped the app.
		bySiteFiles := !b.redefined[app] && b.Ledger.StopOf(r, app) != assignment.Halted
		if bySiteFiles || b.kept[app] || len(b.changedAt[app]) == 0 {
			return true, nil
		}
	}
	return b.repeatsValues(r, baseline, app), nil
}

// whyStopped returns the reason for a rollout that repeats content which r has stopped.
func whyStopped(r *assignment.Rollout, stop assignment.Stop) string {
	if r.Repeats {
		return r.Spec.Reason
	}
	text := fmt.Sprintf("this content was %s in %s", stop, r.Name)
	if r.Policy.Stopped() { // or r has gone on with other apps, and its user and reason are about those
		text = fmt.Sprintf("this content was %s by %s in %s", stop, cmp.Or(r.SteeredBy, "the hub"), r.Name)
		if r.Spec.Reason != "" {
			text += " (" + prose.Truncate(r.Spec.Reason, 700) + ")"
		}
	}
	return text + "; push a fix, or resume it"
}
