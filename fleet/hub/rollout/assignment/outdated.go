package assignment

import (
	"maps"
	"slices"

	"github.com/atollhq/atoll/fleet/hub/sites"
)

// An outdated site stays at the releases that it has. Only the apps that upgrade it move forward, and an undo may take
// any app back. The site is told nothing else, so it goes on maintaining what it runs. After its upgrade the finished
// rollouts bring it up to date, as they do a site that was suspended.

// partFor returns r with only the apps that it may move at a site, or nil if there are none.
func (l *Ledger) partFor(s *sites.Seat, r *Rollout) *Rollout {
	if !s.Outdated {
		return r
	}
	part := *r
	part.keepsName = true
	part.Apps = slices.DeleteFunc(slices.Clone(r.Apps), func(app string) bool {
		goesBack := r.Policy.Undo && s.ReleaseOf(app) != "" && !older(s.ReleaseOf(app), r.targetIn(AssignmentOf(s), app))
		return !goesBack && !l.UpgradeApps[app]
	})
	if len(part.Apps) == 0 {
		return nil
	}
	return &part
}

// takesForward reports whether r would give a site a newer release of some app.
func (r *Rollout) takesForward(s *sites.Seat) bool {
	return slices.ContainsFunc(r.Apps, func(app string) bool { return older(s.ReleaseOf(app), r.TargetOf(app)) })
}

// Withholds reports whether a site does not get what r brings of an app, or of some app if app is "", because the site
// is outdated.
func (l *Ledger) Withholds(s *sites.Seat, r *Rollout, app string) bool {
	part := l.partFor(s, r)
	if part == nil && app == "" {
		return true
	}
	return slices.ContainsFunc(r.Apps, func(one string) bool {
		return (app == "" || app == one) && (part == nil || !part.Covers(one)) && !r.AppAssignedIn(AssignmentOf(s), one)
	})
}

// upgradeFrom returns a site's assignment with the apps that upgrade it as another assignment has them.
func (l *Ledger) upgradeFrom(s *sites.Seat, other Assignment) Assignment {
	a := Assignment{Release: s.Release, Overrides: map[string]string{}}
	maps.Copy(a.Overrides, s.Apart)
	for app := range l.UpgradeApps {
		if release := other.ReleaseOf(app); release != a.ReleaseOf(app) {
			l.set(a, app, release)
		}
	}
	return a
}

// lacksApps reports whether a site has had only single apps, as one from old install media has after its upgrade.
func lacksApps(s *sites.Seat) bool { return !s.Outdated && s.Release == "" }

// startOf returns the assignment from which a site's next one is made. A new site starts with what is approved.
func (l *Ledger) startOf(s *sites.Seat, approved Assignment) Assignment {
	switch a := AssignmentOf(s); {
	case a.Empty() && s.Outdated:
		return l.upgradeFrom(s, approved)
	case a.Empty():
		return approved
	case lacksApps(s) && approved.Release != "":
		a = Assignment{Release: approved.Release, Overrides: map[string]string{}}
		maps.Copy(a.Overrides, approved.Overrides)
		for app, release := range s.Apart {
			if release != "" {
				l.set(a, app, release)
			}
		}
		return a
	default:
		return a
	}
}

// pinned returns the assignment of a site whose pin exists. A pin takes an outdated site back, but not forward.
func (l *Ledger) pinned(s *sites.Seat) Assignment {
	pin := Assignment{Release: s.Pin}
	if s.Outdated && slices.ContainsFunc(AssignmentOf(s).Releases(), func(has string) bool { return older(has, s.Pin) }) {
		return l.upgradeFrom(s, pin)
	}
	return pin
}
