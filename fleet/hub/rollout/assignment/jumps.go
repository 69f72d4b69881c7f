package assignment

import (
	"maps"
	"slices"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/hub/sites"
)

// A release can be approved although a site has never run it: the site was waiting for its window, on hold or offline
// when the next release came. An undo to such a release would activate new content during trading. So the hub records
// each site's jumps from release to release, and an undo into a jump takes two steps: at once to where the jump began,
// then to the undo's target in the site's window.

// maxJumps bounds the jumps that are stored for one app of a site.
const maxJumps = 8

// jumpsOf returns a copy of an app's jumps, oldest first, corrected by the site's report.
func jumpsOf(s *sites.Seat, app string) []sites.Jump {
	jumps, own := s.Terms.Jumps[app]
	if !own {
		jumps = s.Terms.Jumps[""]
	}
	jumps = slices.Clone(jumps)
	if n := len(jumps) - 1; n >= 0 && jumps[n].Staged != "" && jumps[n].StagedBundle == stateOf(s, app).Bundle {
		// The site has activated the content that it had staged in between, so it has made two jumps and not one.
		j := jumps[n]
		jumps = append(jumps[:n], sites.Jump{From: j.From, To: j.Staged}, sites.Jump{From: j.Staged, To: j.To})
	}
	return jumps
}

// jumpOver returns the jump in which a site skipped a release of an app.
func jumpOver(s *sites.Seat, app, release string) (sites.Jump, bool) {
	for _, j := range jumpsOf(s, app) {
		if older(j.From, release) && older(release, j.To) {
			return j, true
		}
	}
	return sites.Jump{}, false
}

// jumpsAfter returns a site's jumps once it is assigned a. Only sites with a schedule or a hold have any.
func (l *Ledger) jumpsAfter(s *sites.Seat, a Assignment) map[string][]sites.Jump {
	if l.ScheduleOf(s) == nil && s.Hold == nil {
		return nil
	}
	all := map[string][]sites.Jump{}
	if !slices.ContainsFunc(s.States, func(st sites.AppState) bool { return st.Bundle != "" }) {
		// The site runs nothing yet, although it may have been declared and assigned a release long ago. It has skipped
		// every earlier release.
		for _, app := range append(slices.Collect(maps.Keys(a.Overrides)), "") {
			all[app] = []sites.Jump{{To: a.ReleaseOf(app)}}
		}
		return all
	}
	if first, ok := s.Terms.Jumps[""]; ok {
		all[""] = first
	}
	for _, app := range l.knownApps(s) {
		if jumps := l.appJumpsAfter(s, app, a.ReleaseOf(app)); len(jumps) > 0 {
			all[app] = jumps
		}
	}
	return all
}

func (l *Ledger) appJumpsAfter(s *sites.Seat, app, to string) []sites.Jump {
	jumps, assigned, st := jumpsOf(s, app), s.ReleaseOf(app), stateOf(s, app)
	if l.SameContent(app, to, assigned) {
		return jumps
	}
	next := sites.Jump{From: assigned}
	if !activated(s, app) || st.State == wire.StateRolledBack {
		if n := len(jumps) - 1; n >= 0 && l.SameContent(app, jumps[n].To, assigned) {
			next, jumps = jumps[n], jumps[:n]
		} else if older(s.Current, assigned) && !s.Terms.Gates[app].Back {
			// No jump is recorded, because the app was assigned before the site had a schedule or a hold. The jump then
			// starts at the release that the site reports. That name says nothing about an app with an override, so it
			// counts only if the app is approved in it.
			if next.From = s.Current; s.Current != l.PreRollout && !l.IsApproved(s.Current, app) {
				next.From = ""
			}
		}
		if AcceptedApp(s, app) && st.Wait != "" && st.Wanted != st.Bundle {
			next.Staged, next.StagedBundle = assigned, st.Wanted
		}
	}
	next.To = to
	jumps = append(slices.DeleteFunc(jumps, skipsNothing), next)
	jumps = slices.DeleteFunc(jumps, func(j sites.Jump) bool { return !older(j.From, to) })
	if n := len(jumps) - 1; n >= 0 && older(to, jumps[n].To) {
		jumps[n] = sites.Jump{From: jumps[n].From, To: to}
	}
	return jumps[max(0, len(jumps)-maxJumps):]
}

func skipsNothing(j sites.Jump) bool {
	from, _ := ReleaseNumber(j.From)
	return j.To == ReleaseName(from+1)
}

// knownApps lists the apps that a site is assigned, has had or is about to get.
func (l *Ledger) knownApps(s *sites.Seat) []string {
	apps := slices.Collect(maps.Keys(s.Terms.Jumps))
	for _, a := range s.Apps {
		apps = append(apps, a.App)
	}
	for _, r := range l.Active {
		apps = append(apps, r.Apps...)
	}
	slices.Sort(apps)
	return slices.DeleteFunc(slices.Compact(apps), func(app string) bool { return app == "" })
}

// stepBack changes a, the assignment of the undone rollout r, so that the site returns to releases that it has run.
func (l *Ledger) stepBack(s *sites.Seat, r *Rollout, a Assignment) {
	if l.ScheduleOf(s) == nil && s.Hold == nil {
		return
	}
	for _, app := range r.Apps {
		switch j, skipped := jumpOver(s, app, a.ReleaseOf(app)); {
		case !skipped, j.From == "", j.From != l.PreRollout && l.Find(j.From) == nil:
		case j.Staged != "" && s.Phase != api.PhaseConnected && !AcceptedApp(s, app):
			// The site is offline and never got the undone release. It may have activated the target, which it had
			// staged, so it needs no step back.
		default:
			a.Overrides[app] = j.From
		}
	}
	maps.DeleteFunc(a.Overrides, func(app, release string) bool { return r.Covers(app) && release == a.Release })
}

// steppingBack reports whether a site has yet to finish the first step of the undo r.
func (r *Rollout) steppingBack(s *sites.Seat) bool {
	for app, gate := range s.Terms.Gates {
		if gate.Back && r.Covers(app) && older(s.ReleaseOf(app), r.TargetOf(app)) {
			return true
		}
	}
	return false
}

// overrides reports whether the rollout ignores windows and site holds. A user's spec.override is for the rollout's own
// release, and not for the target of its undo.
func (r *Rollout) overrides() bool { return r.Spec.Override && !r.Policy.Undo }
