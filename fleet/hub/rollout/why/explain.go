package why

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/hubapi"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/hub/rollout"
	"github.com/atollhq/atoll/fleet/hub/rollout/assignment"
	"github.com/atollhq/atoll/fleet/hub/sites"
	"github.com/atollhq/atoll/internal/printable"
)

// facts is everything that an explanation is derived from.
type facts struct {
	ledger     *assignment.Ledger
	site       *sites.Seat
	object     *api.Site
	reported   []wire.AppStatus
	newest     *api.Release                   // nil if it could not be read
	release    func(name string) *api.Release // the same for any release; may be nil
	now        time.Time
	untargeted string // why the site does not get the app in question; empty if it does
	pinMissing bool   // the site is pinned to a release that never existed or was deleted
}

// has reports whether the site is assigned an app or still runs it.
func (f *facts) has(app string) bool {
	return f.assigned(app) != "" || slices.ContainsFunc(f.reported, func(a wire.AppStatus) bool { return a.Name == app })
}

// assigned returns the bundle of an app in the site's assignment, or "".
func (f *facts) assigned(app string) wire.Digest {
	for _, a := range f.site.Apps {
		if a.App == app {
			return a.Bundle
		}
	}
	return ""
}

// explain answers for one app, or for the whole site if app is "". Each further app with a problem gets its own line.
func (f *facts) explain(app string) hubapi.Why {
	out := hubapi.Why{
		Site: f.site.Site, App: app, Desired: f.site.ReleaseOf(app), Current: f.object.Status.Current, Newest: f.ledger.Newest(),
		Why: "there is no release yet", Trade: f.object.Status.Verdict(f.now),
	}
	if r := f.answering(app); r != nil {
		a := answer{facts: f, r: r, app: app}
		out.Rollout, out.Why = r.Name, a.text()
		for _, name := range slices.Sorted(maps.Keys(f.site.Unfit)) {
			switch app {
			case name:
				out.Why = f.site.Unfit[name]
			case "":
				out.Why = name + ": " + f.site.Unfit[name] + "\n" + out.Why
			}
		}
		if app == "" {
			out.Why += a.otherFailures() + a.undoneApps() + a.otherRollouts()
		}
	}
	out.Why += f.queued(app) + f.search(app) + f.retries(app) + f.warnings(app, out.Why) + f.kept(app) + f.hold() + f.backupLink()
	if refusal := f.object.Status.Refused(f.now); refusal != nil {
		out.Why = refusal.Text + "; " + refusal.Remedy + "\nas last reported, " + out.Why
	}
	return out
}

// warnings lists the warning of one app, or of all if app is "", unless the answer has quoted it already.
func (f *facts) warnings(app, answer string) (text string) {
	for _, st := range f.reported {
		if warning := st.Warning(); warning != "" && (app == "" || app == st.Name) && !strings.Contains(answer, warning) {
			text += "\n" + st.Name + ": warning: " + warning
		}
	}
	return text
}

// kept lists what the site has kept of one removed app, or of all if app is "".
func (f *facts) kept(app string) (text string) {
	for _, st := range f.reported {
		if st.Kept() && (app == "" || app == st.Name) && f.assigned(st.Name) == "" {
			text += "\n" + st.Name + ": " + st.WithoutWarning().Text
		}
	}
	return text
}

// answer explains a site's state in one rollout: for one app, or for all of the rollout's apps.
type answer struct {
	*facts
	r   *assignment.Rollout
	app string

	named string // the app whose problem the text describes
}

// otherFailures lists the failing apps of the site that the answer has not named yet, whichever rollout brought them.
// So it does those that another rollout is starting, and all that still change if the site runs the release.
func (a *answer) otherFailures() (text string) {
	runs := a.verdict() == rollout.Healthy
	for _, st := range slices.SortedFunc(slices.Values(a.reported), func(x, y wire.AppStatus) int { return cmp.Compare(x.Name, y.Name) }) {
		_, unfit := a.site.Unfit[st.Name]
		suspect := st.Facts.Rollback == wire.RollingBack || st.Facts.Suspect || (st.State == wire.StateProgressing && !a.r.Covers(st.Name))
		if v := a.verdictOf(st.Name); st.Name != a.named && !unfit && v != rollout.Healthy && (runs || suspect || v != rollout.Changing) {
			text += "\n" + a.describe(&st)
		}
	}
	return text
}

// undoneApps lists the site's apps that the undo of another rollout keeps at an earlier release.
func (a *answer) undoneApps() (text string) {
	for _, r := range a.ledger.Active {
		for _, app := range r.Apps {
			if r != a.r && !r.Queued() && r.Policy.Undo && a.assigned(app) != "" && a.site.ReleaseOf(app) == r.TargetOf(app) {
				text += fmt.Sprintf("\n%s is assigned %s, because %s is undone", app, a.version(app, r.TargetOf(app)), r.Name)
			}
		}
	}
	return text
}

// describe says how an app that is not healthy is doing.
func (a *answer) describe(st *wire.AppStatus) string {
	switch {
	case st.Wait.Reason != "" && st.State != wire.StateFailed && a.assigned(st.Name) != "":
		return a.describeWait(st)
	case a.assigned(st.Name) == "":
		return because(st.Name+" is to go, and is still there", st.Text)
	case st.Text != "":
		return st.Name + ": " + st.Text
	}
	return st.Name + " " + cmp.Or(stateDescriptions[st.State], string(st.State))
}

func (a *answer) target() string {
	switch {
	case a.app != "" && !a.r.Covers(a.app):
		return a.version(a.app, a.site.ReleaseOf(a.app))
	case a.app != "" && a.r.Policy.Undo:
		return a.version(a.app, a.r.TargetOf(a.app))
	case a.r.Policy.Undo && len(a.r.Apps) == 1:
		return a.version(a.r.Apps[0], a.r.Target())
	}
	return a.r.Target()
}

// isAssigned reports whether the site is assigned the rollout's target.
func (a *answer) isAssigned() bool {
	if a.app != "" {
		return !a.r.Covers(a.app) || a.r.AppAssignedIn(assignment.AssignmentOf(a.site), a.app)
	}
	return a.r.AssignedIn(assignment.AssignmentOf(a.site))
}

// verdict is the site's verdict in the rollout, or that of the one app, regardless of the others.
func (a *answer) verdict() rollout.Verdict {
	if a.app == "" {
		return a.r.Verdict(a.site)
	}
	if !a.isAssigned() {
		return rollout.Changing
	}
	v := a.verdictOf(a.app)
	if v == rollout.Healthy && (!assignment.Accepted(a.site) || assignment.Ahead(a.site)) {
		return rollout.Changing
	}
	return v
}

// verdictOf is how an app is doing with the site's latest assignment, whichever release that is.
func (a *answer) verdictOf(app string) rollout.Verdict {
	wanted := a.assigned(app)
	for _, st := range a.reported {
		if st.Name == app && !st.Kept() {
			if wanted == "" && st.Wanted == "" {
				return assignment.RemovalVerdict(st.State)
			}
			return assignment.AppVerdict(sites.AppState{App: app, Bundle: st.Bundle, Wanted: st.Wanted, State: st.State}, wanted != "" && st.Wanted == wanted)
		}
	}
	if wanted == "" {
		return rollout.Healthy // the app was removed, as intended
	}
	return rollout.Changing
}

// unaffected reports whether the rollout is known to change nothing at the site.
func (a *answer) unaffected() bool {
	if a.r.Policy.Undo || (a.app != "" && a.assigned(a.app) == "") || assignment.AssignmentOf(a.site).Empty() {
		return false
	}
	if a.app != "" && a.r.Changed != nil && !a.r.Changed[a.app] {
		return true // the app changes at no site
	}
	if _, member := a.r.Wave[a.site.Site]; member || a.newest == nil {
		return false
	}
	now := assignment.BundlesOf(a.newest)
	return !slices.ContainsFunc(a.site.Apps, func(t sites.ToldApp) bool {
		return a.r.Covers(t.App) && (a.app == "" || a.app == t.App) && !now.Has(t.App, []string{string(t.Bundle)})
	})
}

func (a *answer) text() string {
	s, r := a.site, a.r
	// The newest release need not have reached the site for an app that it does not change.
	sameLater := a.app != "" && !r.Policy.Undo && a.assigned(a.app) != "" && a.isAssigned() && s.ReleaseOf(a.app) < a.ledger.Newest()
	switch {
	case a.untargeted != "":
		return a.untargeted
	case a.object.Status.Recovery.AppsStopped():
		return "the site's apps are stopped: " + a.object.Status.Recovery.Summary
	case s.Suspend:
		return "the site is suspended: it keeps what it has"
	case a.pinMissing:
		return "the site is pinned to " + s.Pin + ", which does not exist, so it keeps what it has: pin another release, or remove the pin"
	case s.Pin != "":
		return "the site is pinned to " + s.Pin
	case s.Phase == api.PhaseRevoked:
		return "the site is revoked"
	case a.ledger.Withholds(s, r, a.app):
		return api.OutdatedText
	case r.BackOnly && s.ReleaseOf(a.app) == "" && r.Covers(a.app):
		return r.Name + " is undone, and no release is approved yet: push a fix, or resume the rollout"
	case !a.isAssigned():
		return a.whyUnassigned()
	case a.object.Status.Ahead():
		return api.AheadText
	case sameLater && a.queued(a.app) == "":
		return a.sameIn(a.ledger.Newest())
	case a.verdict() != rollout.Healthy:
		return a.whyUnsettled()
	case r.Policy.Undo && (a.app == "" || r.Covers(a.app)):
		return because(fmt.Sprintf("it runs %s, because %s is undone", a.target(), r.Name), r.Spec.Reason)
	}
	return "it runs " + a.target()
}

func because(text, reason string) string {
	if reason == "" {
		return text
	}
	return text + ": " + printable.Line(reason)
}

// away says that the site is unreachable, or returns "".
func (a *answer) away() string {
	switch {
	case a.site.Phase == api.PhaseConnected:
		return ""
	case a.site.Phase == api.PhasePending:
		return "the site has never connected"
	case a.site.Since.IsZero():
		return "the site is offline"
	}
	return "the site has been offline since " + a.site.Since.UTC().Format(time.RFC3339)
}

// whyUnassigned says why the site is not assigned the rollout's target.
func (a *answer) whyUnassigned() string {
	r, state := a.r, a.r.Status.State
	if a.app != "" && a.unaffected() {
		return a.sameIn(r.Spec.Release)
	}
	switch {
	case r.Policy.Undo:
		return fmt.Sprintf("%s is undone, and the site is about to be assigned %s", r.Name, a.target())
	case state == rollout.Halted || state == rollout.Held || r.Policy.Hold:
		return a.stopped()
	}
	turn := a.turn()
	switch away := a.away(); {
	case away == "":
		return cmp.Or(turn, a.closedWindow(), "the site waits for its turn"+atOnce(r))
	case turn != "":
		return away + "; " + turn
	default:
		return away + "; it gets " + a.target() + " once it is connected"
	}
}

// sameIn says that a release has the app just as the site is assigned it.
func (a *answer) sameIn(release string) string {
	same := fmt.Sprintf("%s is the same in %s as in %s, which the site is assigned", a.app, release, a.site.ReleaseOf(a.app))
	if own := a.version(a.app, release); own != release {
		same = fmt.Sprintf("%s has not changed since %s, which the site is assigned", a.app, own)
	}
	if a.verdictOf(a.app) != rollout.Healthy {
		return a.whyUnsettled() + "; " + same
	}
	return same
}

// turn says why the rollout has not reached the site, or returns "" if it has.
func (a *answer) turn() string {
	r := a.r
	wave, member := r.Wave[a.site.Site]
	switch {
	case member && wave > r.Status.Wave:
		return fmt.Sprintf("the site is in wave %s, and %s", waveName(r, wave), r.Status.Message)
	case member || r.Status.State == rollout.Done:
		return ""
	case !r.Created.IsZero() && !a.object.CreationTimestamp.Time.Before(r.Created):
		return fmt.Sprintf("the site joined after %s began, and gets it when all waves have passed", r.Name)
	case a.unaffected():
		return fmt.Sprintf("%s changes nothing here; the site is assigned the release when all waves have passed", r.Name)
	}
	return fmt.Sprintf("the site is in no wave of %s, and gets it when all have passed", r.Name)
}

func atOnce(r *assignment.Rollout) string {
	if n := r.Policy.Canaries; r.Status.Totals.Healthy < n && r.Policy.Promote == 0 {
		return fmt.Sprintf(": %d canary sites must be healthy first", n)
	}
	if most := r.Policy.Waves[r.Status.Wave].AtOnce; most > 0 {
		return fmt.Sprintf(": %d change at a time", most)
	}
	return ""
}

func waveName(r *assignment.Rollout, i int) string {
	return cmp.Or(r.Policy.Waves[min(i, len(r.Policy.Waves)-1)].Name, fmt.Sprint(i+1))
}

// stateDescriptions stand in for the text of a report that has none.
var stateDescriptions = map[wire.State]string{
	wire.StateProgressing: "is applied and becoming healthy",
	wire.StateWaiting:     "waits for an app that it depends on",
	wire.StatePending:     "is not applied yet",
	wire.StateHeld:        "is held by a guard",
	wire.StateRolledBack:  "was rolled back",
	wire.StateDegraded:    "is applied and not healthy",
	wire.StateFailed:      "cannot be applied",
}

// whyUnsettled says what keeps the site from running its assignment.
func (a *answer) whyUnsettled() string {
	away := a.away()
	if worst := a.worst(); worst != nil {
		text := a.describe(worst)
		a.named = worst.Name
		if a.r.Policy.Undo && a.r.Covers(worst.Name) && worst.State == wire.StateRolledBack {
			text += "; the site has rolled back the undo of " + a.r.Name + ", and may run the undone content: repeat the undo"
		}
		if away != "" {
			text += "; " + away
		}
		return text
	}
	assigned := a.version(a.app, a.site.ReleaseOf(a.app))
	switch {
	case away != "":
		return fmt.Sprintf("%s is assigned, and %s", assigned, away)
	case a.site.Accepted != a.site.Generation:
		return fmt.Sprintf("the site was assigned %s at %s and is fetching it", assigned, a.site.ToldAt.UTC().Format(time.RFC3339))
	}
	return fmt.Sprintf("the site is applying %s", assigned)
}

// worst returns the report on the app that does worst with the site's assignment, or nil if all are healthy.
func (a *answer) worst() (worst *wire.AppStatus) {
	rank := rollout.Healthy
	for i := range a.reported {
		st := &a.reported[i]
		if (a.app != "" && st.Name != a.app) || (a.app == "" && !a.r.Assesses(st.Name)) {
			continue
		}
		if assigned := a.assigned(st.Name); assigned != "" && assigned != st.Wanted {
			continue // the report is about an earlier assignment
		}
		if v := a.verdictOf(st.Name); v != rollout.Healthy && (worst == nil || assignment.Worse(rank, v) != rank) {
			worst, rank = st, v
		}
	}
	return worst
}
