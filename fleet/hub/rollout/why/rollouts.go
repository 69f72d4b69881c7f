package why

import (
	"fmt"
	"slices"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/hub/rollout"
	"github.com/atollhq/atoll/fleet/hub/rollout/assignment"
	"github.com/atollhq/atoll/fleet/hub/sites"
	"github.com/atollhq/atoll/internal/prose"
)

const maxNamedApps = 4

// answering returns an app's current rollout or, for a whole site, the newest rollout that is not finished there.
// Failing that, it returns the newest main rollout, or nil.
func (f *facts) answering(app string) (main *assignment.Rollout) {
	for _, r := range f.ledger.Active {
		a := answer{facts: f, r: r}
		switch {
		case r.Queued():
		case r.Covers(app), app == "" && !r.IsEmpty() && a.verdict() != rollout.Healthy && !a.unaffected():
			return r
		case main == nil && r.IsMain():
			main = r
		}
	}
	return main
}

// otherRollouts has a line for each further rollout that has yet to reach the site, or whose apps wait there.
func (a *answer) otherRollouts() (text string) {
	for _, r := range a.ledger.Active {
		other := answer{facts: a.facts, r: r}
		waits := func(st sites.AppState) bool { return st.Wait != "" && r.Covers(st.App) }
		switch {
		case r == a.r, !assignment.Eligible(a.site), r.IsEmpty(), r.Queued(), other.unaffected():
		case !other.isAssigned():
			text += fmt.Sprintf("\n%s (%s): %s", prose.Some(r.Apps, maxNamedApps), r.Name, other.whyUnassigned())
		case other.verdict() == rollout.Changing && slices.ContainsFunc(a.site.States, waits):
			text += fmt.Sprintf("\n%s: %s", r.Name, other.whyUnsettled())
		}
	}
	return text
}

// queued has a line for each change of an app, or of any if app is "", that has not started.
func (f *facts) queued(app string) (text string) {
	for _, r := range f.ledger.Active {
		if _, member := r.Wave[f.site.Site]; member && r.Queued() && (app == "" || r.Covers(app)) {
			text += fmt.Sprintf("\n%s (%s): %s", prose.Some(r.Apps, maxNamedApps), r.Name, r.Status.Message)
		}
	}
	return text
}

// search has a line for each rollout of an app, or of any if app is "", whose current wave has a site that searches.
func (f *facts) search(app string) (text string) {
	if f.site.Trade == nil || f.site.Trade.Search == "" {
		return ""
	}
	if f.site.Trade.Search == wire.Searching && f.site.Trade.State == wire.CannotTrade {
		text = "\nif you know the bad release, `atoll fleet rollout undo` acts at once"
	}
	for _, r := range f.ledger.Active {
		wave, member := r.Wave[f.site.Site]
		waits := r.Status.State == rollout.Running || r.Status.State == rollout.Waiting
		if member && waits && wave == r.Status.Wave && !r.GivenAt(f.site).IsZero() && (app == "" || r.Covers(app)) {
			text += fmt.Sprintf("\n%s: %s", r.Name, r.Status.Message)
		}
	}
	return text
}

// retries has a line for each rollout of an app, or of any if app is "", that the site is yet to try again.
func (f *facts) retries(app string) (text string) {
	for _, r := range f.ledger.Active {
		if (app == "" || r.Covers(app)) && r.AwaitsRetry(f.site) {
			text += fmt.Sprintf("\na retry is requested, and has not reached the site: see `atoll fleet rollout show %s`", r.Name)
		}
	}
	return text
}
