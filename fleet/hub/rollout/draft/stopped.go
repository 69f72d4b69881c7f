package draft

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/atollhq/atoll/fleet/hub/rollout/assignment"
	"github.com/atollhq/atoll/internal/prose"
)

// A commit can bring content again that was halted, held or undone: by a revert of the fix, or with other targets. Such
// content stays stopped until a user resumes its rollout, and so states that the content is good. Any other content is
// a new attempt.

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

// repeats reports whether the new release would give some site what r introduced of an app. A commit may correct the
// values of a few sites and leave the others as r had them, so one such site is enough.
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
		// The bundles are those of r, and only site files differ. After a halt, that may be the fix. But if a user has
		// stopped the app, the author of a site file does not overrule that user.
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
	// r may have lost this app and been resumed with its other apps. Its user and reason are then about those, so they
	// are quoted only while r is stopped.
	if r.Policy.Stopped() {
		text = fmt.Sprintf("this content was %s by %s in %s", stop, cmp.Or(r.SteeredBy, "the hub"), r.Name)
		if r.Spec.Reason != "" {
			text += " (" + prose.Truncate(r.Spec.Reason, 700) + ")"
		}
	}
	return text + "; push a fix, or resume it"
}
