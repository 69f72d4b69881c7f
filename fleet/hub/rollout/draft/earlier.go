package draft

import (
	"cmp"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/atollhq/atoll/fleet/hub/rollout/assignment"
	"github.com/atollhq/atoll/internal/prose"
)

// note tells the pusher what the release means for an earlier rollout.
type note struct {
	owner string // the team that is shown the note, besides the platform
	text  string
}

// noteEarlier describes the rollouts that are unfinished or stopped.
func (b *builder) noteEarlier(plan *Plan) {
	for _, r := range slices.Backward(b.Ledger.Active) {
		if r.Approves() || r.IsEmpty() || (r.Policy.Immediate && !r.Policy.Stopped()) {
			continue
		}
		owner := r.Team
		if app := appOf(b.Fleet, r.Apps[0]); app != nil {
			owner = app.TeamName()
		}
		var staying, replaced []string
		for _, app := range r.Apps {
			if b.changed[app] && !slices.ContainsFunc(plan.Drafts, func(d *Draft) bool { return d.Behind == r && slices.Contains(d.Apps, app) }) {
				replaced = append(replaced, app)
			} else {
				staying = append(staying, app)
			}
		}
		if len(replaced) > 0 && !r.Policy.Stopped() {
			plan.notes = append(plan.notes, note{owner, b.describeReplaced(r, replaced)})
		}
		for _, app := range replaced {
			if text := b.describeCarried(plan, r, app); text != "" {
				plan.notes = append(plan.notes, note{owner, text})
			}
		}
		if len(staying) > 0 {
			plan.notes = append(plan.notes, note{owner, b.describeStaying(plan, r, staying)})
			plan.untouched = append(plan.untouched, slices.DeleteFunc(staying, func(app string) bool { return b.changed[app] })...)
		}
	}
}

func (b *builder) describeStaying(plan *Plan, r *assignment.Rollout, apps []string) string {
	list := prose.Some(apps, maxNamedApps)
	stop := assignment.Stop("")
	for _, app := range apps {
		stop = cmp.Or(stop, b.Ledger.StopOf(r, app))
	}
	i := slices.IndexFunc(plan.Amendments, func(a Amendment) bool { return a.Rollout == r })
	goesOn := list + prose.Pick(len(apps), " goes", " go") + " on in " + r.Name
	switch {
	case stop != "":
		at := cmp.Or(r.Spec.Undo, r.Previous, "what sites have")
		text := fmt.Sprintf("%s %s at %s: %s", list, prose.Pick(len(apps), "stays", "stay"), at, whyStopped(r, stop))
		if r.Repeats { // the reason names the earlier rollout
			text += " as " + r.Name
		}
		return text
	case i >= 0 && plan.Amendments[i].Members != nil:
		return goesOn + ", which begins again with the new waves"
	case r.Policy.Hold && !r.AwaitsParent:
		return goesOn + ", whose halt ends because all that failed is replaced"
	}
	return goesOn + ": " + cmp.Or(r.Status.Message, "it has just begun")
}

// describeReplaced warns if pushes keep an app from ever reaching its last wave.
func (b *builder) describeReplaced(r *assignment.Rollout, apps []string) string {
	text := fmt.Sprintf("this release takes %s over from %s, which has not finished", prose.Some(apps, maxNamedApps), r.Name)
	app, attempts, began := apps[0], 0, time.Time{}
	approved := b.Ledger.ApprovedOf(app)
	for _, earlier := range b.Ledger.Rollouts {
		if earlier.Spec.Release > approved && !earlier.IsLegacy() && earlier.Brought(app) && len(earlier.Status.Waves) > 0 {
			attempts, began = attempts+1, assignment.Earlier(began, earlier.Status.Waves[0].Started)
		}
	}
	if attempts < 2 || r.Queued() || began.IsZero() {
		return text
	}
	return fmt.Sprintf("%s\nwarning: none of the last %d changes of %s has passed the last wave, in %s; with `strategy: {overlap: queue}` each finishes first",
		text, attempts, app, b.Now.Sub(began).Round(time.Second))
}

// describeCarried warns if a new rollout of an app also contains the change that r has stopped. That happens when one
// commit has changed the app's files and the next the site files, or the reverse. Those often have different authors,
// and the hub cannot tell whether the second is the fix. If an earlier release cannot be read, there is no warning.
func (b *builder) describeCarried(plan *Plan, r *assignment.Rollout, app string) string {
	stop := b.Ledger.StopOf(r, app)
	if stop == "" || slices.ContainsFunc(plan.Drafts, func(d *Draft) bool { return d.Repeats != nil && slices.Contains(d.Apps, app) }) {
		return ""
	}
	before, errBefore := b.State.Definitions(r.Change.Follows)
	brought, errBrought := b.State.Definitions(r.Spec.Release)
	next, exists := b.after.Apps[app]
	if errBefore != nil || errBrought != nil || before == nil || brought == nil || !exists {
		return ""
	}
	carried := ""
	switch bundles := brought.Apps[app].Bundles; {
	case (r.Repeats || conflict(before.Apps[app].Bundles, bundles)) && !conflict(bundles, next.Bundles) && len(b.edited) > 0:
		carried = "the app files"
	case before.Sites != brought.Sites && len(b.edited) == 0:
		carried = "the site files"
	default:
		return ""
	}
	return fmt.Sprintf("warning: the new rollout of %s also sends %s of %s, which is %s; unless this commit is the fix, hold the new rollout and revert those files",
		app, carried, r.Name, stop)
}

func (p *Plan) printNotes(out io.Writer) {
	if len(p.notes) > 0 {
		fmt.Fprintln(out)
	}
	for _, n := range p.notes {
		fmt.Fprintln(out, n.text)
	}
}
