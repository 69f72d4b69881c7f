package assignment

import (
	"cmp"
	"slices"
	"time"

	"github.com/atollhq/atoll/fleet/hub/rollout"
)

// ReasonAwaitsTurn is the reason with which a region holds a change that has started at the parent, until the region's
// turn comes. If that rollout stayed queued, the next queued change would replace it, so it starts although it is held.
// The text is part of the protocol.
const ReasonAwaitsTurn = "waits for earlier regions"

// Queued reports whether the rollout has yet to take its apps over from their current rollout.
func (r *Rollout) Queued() bool { return r.change().Queued }

// InProgress reports whether the rollout is neither finished nor stopped, so that a newer change can wait for it.
func (r *Rollout) InProgress() bool {
	return r.AwaitsParent || (!r.Status.State.Final() && !r.Policy.Stopped())
}

// decideQueued starts a queued rollout once the current rollout of its apps has finished or is stopped.
func (l *Ledger) decideQueued(r *Rollout, now time.Time) Step {
	current := l.CurrentRollout(r.Apps[0]) // apps with different current rollouts are queued separately
	st := rollout.Status{State: rollout.Waiting, Waves: make([]rollout.WaveState, len(r.Policy.Waves))}
	switch {
	case r.Policy.Undo:
		st.State, st.Message = rollout.Undone, "undone before it started"
	case r.Policy.Hold && (!r.AwaitsParent || r.Spec.Reason != ReasonAwaitsTurn):
		st.State, st.Message = rollout.Held, "held before it started"
	case current == nil:
	case current.InProgress():
		st.Message = "queued behind " + current.Name + "; holding that rollout starts this one at once"
	case current.Policy.Undo && (current.Status.State != rollout.Undone || current.Status.Totals.Waiting > 0):
		st.Message = "queued until the undo of " + current.Name + " has reached the sites"
	case r.Change.SharesContent && slices.ContainsFunc(r.Apps, func(app string) bool { return l.StopOf(current, app) != "" }):
		st.Message = "queued, and repeats content that is stopped in " + current.Name + ": push a fix, or resume that rollout"
	}
	if st.Message == "" {
		started := l.TakeOver(*r.Change, r.Apps)
		started.Queued, started.SharesContent = false, false
		return Step{Start: started}
	}
	for _, wave := range r.Wave {
		c := &st.Waves[min(wave, len(st.Waves)-1)].Counts
		c.Sites++
		st.Totals.Sites++
		if !r.Policy.Undo {
			c.Waiting++
			st.Totals.Waiting++
		}
	}
	st.Since = now
	if st.State == r.Status.State {
		st.Since = cmp.Or(r.Status.Since, now)
	}
	return Step{Status: st}
}

// InStepOrder yields the active rollouts with their indexes. Whether a queued rollout may start depends on the step of
// the rollout before it, so the queued ones come last.
func (l *Ledger) InStepOrder(yield func(int, *Rollout) bool) {
	for _, queued := range []bool{false, true} {
		for i, r := range l.Active {
			if r.Queued() == queued && !yield(i, r) {
				return
			}
		}
	}
}
