package assignment

import (
	"maps"
	"slices"
	"time"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/hub/rollout"
	"github.com/atollhq/atoll/fleet/hub/sites"
)

// Assignment names the releases that a site is to run. The methods in this file are the only ways in which a site's
// assignment changes: Advance (or Queue), Reassign and Revert.
type Assignment struct {
	Release   string
	Overrides map[string]string // by app; the release "" means that the site does not get the app yet
	Given     sites.Times       // see sites.Assignment.Given
	Terms     *sites.Terms      // nil leaves them as they are
	// From is the site's assignment so far. If it is set, the apps whose release stays the same are not rendered again.
	From *Assignment
	// Changes are the apps whose content may differ from From's; nil means all.
	Changes []string
}

// AssignmentOf returns a site's current assignment.
func AssignmentOf(s *sites.Seat) Assignment {
	return Assignment{Release: s.Release, Overrides: s.Apart}
}

// ReleaseOf returns the release of one app.
func (a Assignment) ReleaseOf(app string) string {
	if release, ok := a.Overrides[app]; ok {
		return release
	}
	return a.Release
}

// Releases lists the releases that the assignment draws on. It may hold duplicates and "".
func (a Assignment) Releases() []string {
	return append(slices.Collect(maps.Values(a.Overrides)), a.Release)
}

// Empty reports whether nothing is assigned.
func (a Assignment) Empty() bool { return a.Release == "" && len(a.Overrides) == 0 }

// Eligible reports whether a site follows rollouts: it is not pinned, suspended or revoked.
func Eligible(s *sites.Seat) bool { return s.Pin == "" && !s.Suspend && s.Phase != api.PhaseRevoked }

// Ahead reports whether a site has accepted a newer generation than the hub knows, which happens after the hub is
// restored from a backup.
func Ahead(s *sites.Seat) bool { return s.Accepted > s.Generation }

// Advance returns the assignment of a site whose turn in r has come. approved is l.Approved(). ok is false if the site
// is not eligible, or must not be assigned anything now.
func (l *Ledger) Advance(s *sites.Seat, r *Rollout, approved Assignment, contentOf ContentReader, now time.Time) (a Assignment, ok bool, err error) {
	return l.advance(s, r, approved, contentOf, now, false)
}

// Queue is Advance for a site that is to stage the release and wait for its turn.
func (l *Ledger) Queue(s *sites.Seat, r *Rollout, approved Assignment, contentOf ContentReader, now time.Time) (a Assignment, ok bool, err error) {
	return l.advance(s, r, approved, contentOf, now, true)
}

func (l *Ledger) advance(s *sites.Seat, r *Rollout, approved Assignment, contentOf ContentReader, now time.Time, queue bool) (a Assignment, ok bool, err error) {
	if r = l.partFor(s, r); r == nil || !Eligible(s) {
		return Assignment{}, false, nil
	}
	a = l.startOf(s, approved)
	a.Given = l.given(s, now)
	if !r.IsEmpty() {
		a.Given[r.Name] = now.Unix()
	}
	a = r.ApplyTo(a)
	if r.Policy.Undo {
		l.stepBack(s, r, a)
	}
	if err := l.withdrawStopped(s, r, a, approved, contentOf); err != nil {
		return Assignment{}, false, err
	}
	a.Terms = l.termsFor(s, r, a, queue)
	return l.withChanges(s, a), true, nil
}

// withChanges fills in a.From and a.Changes.
func (l *Ledger) withChanges(s *sites.Seat, a Assignment) Assignment {
	from := AssignmentOf(s)
	if from.Empty() || Ahead(s) {
		return a
	}
	a.From = &from
	for app := range l.spans {
		if !l.SameContent(app, from.ReleaseOf(app), a.ReleaseOf(app)) {
			a.Changes = append(a.Changes, app)
		}
	}
	slices.Sort(a.Changes)
	return a
}

// Reassign returns the assignment of a site that is new or was edited: its pin, else the releases that it has, else
// the approved ones. An edit thus never moves a site ahead of its wave. ok is false if nothing is to be written.
func (l *Ledger) Reassign(s *sites.Seat, pinExists bool, approved Assignment, now time.Time) (a Assignment, ok bool) {
	terms := l.Terms(s)
	switch a = l.startOf(s, approved); {
	case s.Suspend, l.Loading:
		return Assignment{}, false
	case s.Pin != "" && pinExists:
		a = l.pinned(s)
		a.Terms = &sites.Terms{Schedule: terms.Schedule}
	case AssignmentOf(s).Empty():
		a.Given, a.Terms = l.given(s, now), &sites.Terms{Schedule: terms.Schedule, Jumps: l.jumpsAfter(s, a)}
	default:
		a.Terms = &terms
	}
	return a, !a.Empty()
}

// given returns the site's entries in sites.Seat.Given that still matter. A new site's first assignment has what the
// finished rollouts brought, so it counts as given by each of them.
func (l *Ledger) given(s *sites.Seat, now time.Time) sites.Times {
	given, first := sites.Times{}, AssignmentOf(s).Empty()
	for _, r := range l.Active {
		if at := r.GivenAt(s); !at.IsZero() && !r.closedAt(s, at, now) {
			given[r.Name] = at.Unix()
		}
		if first && r.Status.State == rollout.Done {
			given[r.Name] = now.Unix()
		}
	}
	return given
}

// closedAt reports whether a finished rollout no longer needs the time at which a site was given the change. Finished
// rollouts stay active, so each site's row would otherwise keep a time for every app.
func (r *Rollout) closedAt(s *sites.Seat, given, now time.Time) bool {
	_, member := r.Wave[s.Site]
	judged := member && (r.Policy.Immediate || given.Before(r.Status.Since.Truncate(time.Second)))
	return r.Approves() && (judged || now.Sub(given) > rollout.LongestWait) && r.Verdict(s) == rollout.Healthy
}

// Revert is for a site that was assigned the halted rollout r and has not accepted it. Such a site was off, and
// would apply the stopped content when it opens, so Revert returns the previously approved assignment. ok is false if
// the site keeps its assignment, as it does if a user has edited the site after the stop.
func (l *Ledger) Revert(s *sites.Seat, r *Rollout, contentOf ContentReader) (a Assignment, ok bool, err error) {
	current := AssignmentOf(s)
	if r = l.partFor(s, r); r == nil || r.IsEmpty() || (r.Previous == "" && r.IsMain()) { // nothing came before the very first release
		return Assignment{}, false, nil
	}
	if !Eligible(s) || r.acceptedBy(s) || editedSinceStop(r.Status, s.Edited, s.ToldAt) || !r.AssignedIn(current) {
		return Assignment{}, false, nil
	}
	undone := *r
	undone.Spec.Undo, undone.Policy.Undo, undone.Spec.Override = r.Previous, true, false
	undone.undoTargets = map[string]string{}
	for _, app := range r.Apps {
		undone.undoTargets[app] = l.baseline(r, app).Approved
	}
	// An assignment without times counts as an edit of the site, and the holds of other apps would leave it alone.
	current.Given = sites.Times{}
	maps.Copy(current.Given, s.Given)
	a = undone.ApplyTo(current)
	for app, release := range undone.undoTargets {
		// A user's undo may choose stopped content. A revert goes strictly to what is approved.
		l.set(a, app, release)
	}
	// The site may already run an app that no approved release has. A revert would remove that app, so the site keeps
	// its assignment.
	for _, st := range s.States {
		if !r.Covers(st.App) {
			continue
		}
		bundles, err := contentOf(a.ReleaseOf(st.App))
		if err != nil || len(bundles[st.App]) == 0 {
			return Assignment{}, false, err
		}
	}
	a.Terms = l.termsFor(s, &undone, a, false)
	return l.withChanges(s, a), true, nil
}

// editedSinceStop reports whether a site's assignment comes from an edit after the halt, which leaves that alone.
func editedSinceStop(st rollout.Status, edited bool, assignedAt time.Time) bool {
	return edited && assignedAt.After(st.Since)
}
