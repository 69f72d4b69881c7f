package assignment

import (
	"maps"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/hub/sites"
)

// originsAfter returns Terms.Origins for the assignment a by r. A site that keeps up gets each push in an assignment of
// its own, so the usual result is empty, and costs neither a row's bytes nor the uplink's.
func (l *Ledger) originsAfter(s *sites.Seat, r *Rollout, a Assignment) map[string]wire.Origin {
	if AssignmentOf(s).Empty() {
		return nil
	}
	origins, behind := map[string]wire.Origin{}, !Accepted(s)
	if behind {
		maps.Copy(origins, s.Terms.Origins)
	}
	for _, app := range r.Apps {
		from, to := s.ReleaseOf(app), a.ReleaseOf(app)
		// A site that never ran the undone content takes an ordinary step, which it may take back.
		switch {
		case l.SameContent(app, from, to):
		case r.Policy.Undo && older(to, from) && activated(s, app):
			origins[app] = wire.Origin{Undo: true}
		case behind:
			origins[app] = wire.Origin{Release: r.Spec.Release, Undo: origins[app].Undo} // the site may still run what was undone
		}
	}
	if len(origins) == 0 {
		return nil
	}
	return origins
}
