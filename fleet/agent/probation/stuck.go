package probation

import (
	"slices"
	"time"

	"github.com/atollhq/atoll/fleet/agent/health"
)

// Start is an object of a Starting app that is not healthy yet.
type Start struct {
	health.Start
	// AwaitedAt is when something for which the object may wait was last on its way. See Awaited.
	AwaitedAt time.Time
}

// Awaited remembers, across all apps of a site, when objects were last on their way.
//
// A till may exit until its database or hook is ready. But a till that is not ready is no excuse for a database that
// exits, since the till most likely waits for that database.
type Awaited struct{ byData, byOthers time.Time }

// Note takes the objects of an app that is Starting.
func (a *Awaited) Note(starts []health.Start, now time.Time) {
	for _, s := range starts {
		onItsWay := s.Obstacle == health.NoObstacle
		if s.Data && onItsWay {
			a.byData = now
		}
		if s.Data || (s.Interrupts && onItsWay) { // a database with an obstacle is judged by itself
			a.byOthers = now
		}
	}
}

// For adds to an object what it may wait for.
func (a *Awaited) For(s health.Start) Start {
	if s.Data {
		return Start{s, a.byData}
	}
	return Start{s, a.byOthers}
}

// endpointDelay is how long a Service may take to lead to a pod that has become ready.
const endpointDelay = 2 * time.Second

// Stuck reports whether the object has had a fair try and has failed, so that waiting would not reopen a shop.
func (s Start) Stuck(now time.Time) bool {
	switch {
	case s.Obstacle < health.Exiting:
		return false
	case s.Obstacle == health.Exiting:
		return s.Since.After(s.AwaitedAt.Add(endpointDelay))
	case s.Obstacle.MayClear() && now.Sub(s.AwaitedAt) < s.Retry:
		return false
	}
	return now.Sub(s.Since) >= s.Retry
}

// BacksOffInVain reports whether what the object has exited for is ready by now. The kubelet would still pause for up
// to five minutes.
func (s Start) BacksOffInVain(now time.Time) bool {
	return s.Obstacle == health.Exiting && !s.Stuck(now) && now.Sub(s.AwaitedAt) > endpointDelay
}

// stuck reports whether a suspect will never take its full effect. Its starting pods then excuse no outage.
func (s *state) stuck(p *suspect, v view) bool { return len(s.stuckStarts(p, v)) > 0 }

// stuckByItself excludes workloads without data that exit or wait, as they may do for any outage.
func (s *state) stuckByItself(p *suspect, v view) bool {
	return slices.ContainsFunc(s.stuckStarts(p, v), func(start Start) bool { return start.Data || !start.Obstacle.MayClear() })
}

func (s *state) stuckStarts(p *suspect, v view) (all []Start) {
	for _, c := range s.Changes {
		if app := v.apps[c.App]; c.Suspect == p.ID && p.Standing == running && app.Phase == Starting && app.Role != Unneeded && !c.Progress.Hold {
			all = append(all, filter(app.Starts, func(start Start) bool { return start.Stuck(v.now) })...)
		}
	}
	return all
}
