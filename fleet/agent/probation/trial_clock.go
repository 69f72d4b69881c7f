package probation

import (
	"time"

	"github.com/atollhq/atoll/fleet/agent/health"
	"github.com/atollhq/atoll/fleet/api/wire"
)

// longestRecovery is how much a database's start adds to the default deadline. The sum stays below the hub's default.
const longestRecovery = 3 * time.Minute

// Clock has the times of an app's trial that this server has seen. It is not stored.
type Clock struct {
	AppliedAt time.Time // when the last apply changed something
	TriedAt   time.Time // when this server began to time the trial
	// WellAt is since when the release has been healthy without a break; zero if it is not.
	WellAt time.Time

	pulls, recovery pause
}

// pause adds up time that does not count towards the deadline.
type pause struct {
	sum    time.Duration
	seenAt time.Time // zero unless the cause was there at the last look
}

func (p *pause) note(lasts bool, most time.Duration, now time.Time) {
	if lasts && !p.seenAt.IsZero() {
		p.sum = min(p.sum+now.Sub(p.seenAt), most)
	}
	p.seenAt = time.Time{}
	if lasts {
		p.seenAt = now
	}
}

// NoteWaits takes whether pods wait for their images, and whether a database starts. Neither a slow uplink nor a long
// recovery is the fault of a release, and a rollback would only begin the recovery anew.
func (c *Clock) NoteWaits(pulls, recovers bool, now time.Time) {
	c.pulls.note(pulls, wire.PullMost, now)
	c.recovery.note(recovers && !pulls, longestRecovery, now)
}

// ForgetWaits is for another release.
func (c *Clock) ForgetWaits() { c.pulls, c.recovery = pause{}, pause{} }

// Extend gives the release on trial its whole deadline again.
func (c *Clock) Extend(now time.Time) {
	c.TriedAt = now
	c.ForgetWaits()
}

// Restart is Extend for a release in any stage.
func (c *Clock) Restart(now time.Time) {
	c.AppliedAt = now
	c.Extend(now)
}

// SinceApply is the time that the applied objects have had, with their images.
func (c *Clock) SinceApply(now time.Time) time.Duration { return now.Sub(c.AppliedAt) - c.pulls.sum }

// spent returns how much of the limit most the release on trial has used.
//
// A power cut does not restart the deadline, or a release that crashes the nodes would never be rolled back. But pods
// need time to start after a cut, and the clock may have jumped. So at most half of the deadline is counted from before
// this server took over.
func (t Trial) spent(most time.Duration, now time.Time) time.Duration {
	seen := now.Sub(t.Clock.TriedAt)
	return min(max(seen, now.Sub(t.Record.Since)), seen+most/2) - t.Clock.pulls.sum - t.Clock.recovery.sum
}

// watchedLong reports whether the deadline of a watched release is over. A shop may switch off right after an update,
// and its pods then have to start again in the morning. So only the time that this server has seen counts.
func (t Trial) watchedLong(now time.Time) bool {
	return now.Sub(t.Clock.TriedAt)-t.Clock.pulls.sum-t.Clock.recovery.sum > t.Deadline
}

// trusted reports whether a watched release is past its deadline, and has been healthy without a break for half of
// that. A container that waits half a minute for its database and then exits looks healthy again after each restart, so
// one healthy moment is not enough.
func (t Trial) trusted(now time.Time) bool {
	return t.watchedLong(now) && !t.Clock.WellAt.IsZero() && now.Sub(t.Clock.WellAt) > t.Deadline/2
}

// Late reports whether a time limit is over, which for a health rule may be shorter than the deadline. Once the release
// has been healthy, only the deadline counts, so that an uplink that is down for a minute causes no rollback. transition
// is when the site has last lost or regained a node, and may be zero.
func (t Trial) Late(limit time.Duration, transition, now time.Time) bool {
	switch t.Stage() {
	case OnTrial:
		return t.spent(limit, now) > limit
	case Watched:
		return t.watchedLong(now) && !failsOver(t.Record.Since, transition, now, t.Deadline)
	default:
		return t.Clock.SinceApply(now)-t.Clock.recovery.sum > limit
	}
}

// failsOver reports whether the loss or return of a node explains unready pods of a release that has been healthy. The
// release may itself keep bringing nodes down, so the excuse ends some minutes after the release's deadline.
func failsOver(released, transition, now time.Time, deadline time.Duration) bool {
	const failover, longest = 3 * time.Minute, 10 * time.Minute
	return transition.After(released) && now.Sub(transition) < failover && now.Sub(released) < deadline+longest
}

// Steady delays a healthy verdict on a release on trial that runs pods, until it has held for the time long. A container
// that exits a few seconds after its start looks healthy until then.
func (t Trial) Steady(v health.Verdict, runsPods bool, long time.Duration, now time.Time) health.Verdict {
	c := t.Clock
	if v.State != wire.StateHealthy || !runsPods {
		c.WellAt = time.Time{}
		return v
	}
	if c.WellAt.IsZero() {
		c.WellAt = now
	}
	if t.Stage() == OnTrial && now.Sub(c.WellAt) < long {
		return health.Verdict{State: wire.StateProgressing, Text: "runs, and is watched for a moment"}
	}
	return v
}
