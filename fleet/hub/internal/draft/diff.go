package draft

import (
	"encoding/json"
	"maps"
	"slices"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/hub/internal/history"
	"github.com/atollhq/atoll/fleet/render"
	"github.com/atollhq/atoll/fleet/rollout"
	"github.com/atollhq/atoll/fleet/sites"
)

// siteDiff is what a release means for one site. Each list holds apps.
type siteDiff struct {
	rollout.Candidate
	changed []string // the site gets a different bundle or different values
	untried []string // the site's variant or group values are ones that no site is trying
	failed  []string // the site has already failed with exactly this content
	trying  []string // the site has them from a rollout that is still in progress
	ahead   bool
}

// diffSites compares each eligible site's assignment with the new release.
func (b *builder) diffSites() error {
	return b.State.EachSite(func(s *sites.Seat) {
		apps, rendered := b.Rendered.Sites[s.Site]
		if !rendered || !history.Eligible(s) {
			return
		}
		if declared := b.Fleet.Site(s.Site); declared != nil {
			s.Labels = declared.Labels // while a push is being checked, the row still has the old labels
		}
		changed, failed := changedApps(s, apps), failedApps(s, apps)
		tries, trying := b.open.observe(s, changed)
		// The site judges these apps anew, now or when they are resumed, so it belongs to their waves and its result counts.
		for _, app := range history.Retried(s, func(app string) bool { return slices.Contains(changed, app) }) {
			failed = slices.DeleteFunc(failed, func(other string) bool { return other == app })
			if !slices.Contains(changed, app) {
				changed = append(changed, app)
			}
		}
		changed = b.withUnreleased(s, changed)
		if len(changed)+len(failed)+len(trying) == 0 {
			return
		}
		b.diffs = append(b.diffs, siteDiff{
			Candidate: rollout.Candidate{
				Name: s.Site, Labels: s.Labels, Cohorts: b.Cohorts.Of(s.Site, s.Labels), Away: s.Phase != api.PhaseConnected, Tries: tries,
				Postponed: len(changed) > 0 && b.postponed(s),
			},
			changed: changed, untried: b.open.untried(s, apps, b.Fleet), failed: failed, trying: trying, ahead: history.Ahead(s),
		})
	})
}

// changedApps lists the apps that are added, changed or removed at a site. For a site that is ahead of the hub, that is
// all of them.
func changedApps(s *sites.Seat, rendered []render.AppAt) []string {
	hasValues, ahead := s.ValuesMatcher(), history.Ahead(s)
	differs := func(a render.AppAt, had wire.Digest) bool {
		keeps := a.Unfit != "" || a.Digest == "" // the site keeps what it has
		return !keeps && (ahead || had != a.Digest || !hasValues(a.App, a.Variables))
	}
	var changed []string
	if !ahead && slices.EqualFunc(s.Apps, rendered, func(had sites.ToldApp, a render.AppAt) bool { return had.App == a.App }) {
		for i, a := range rendered { // as at nearly every site, which then needs no map
			if differs(a, s.Apps[i].Bundle) {
				changed = append(changed, a.App)
			}
		}
		return changed
	}
	assigned := make(map[string]wire.Digest, len(s.Apps))
	if ahead {
		for _, st := range s.States {
			assigned[st.App] = st.Wanted
		}
	}
	for _, a := range s.Apps {
		assigned[a.App] = a.Bundle
	}
	for _, a := range rendered {
		if differs(a, assigned[a.App]) {
			changed = append(changed, a.App)
		}
		delete(assigned, a.App)
	}
	return slices.AppendSeq(changed, maps.Keys(assigned))
}

// failedApps lists the apps that have failed at a site with the very bundle and values that it is to get. The site will
// not try them again.
func failedApps(s *sites.Seat, rendered []render.AppAt) []string {
	var out []string
	for _, st := range s.States {
		switch history.AppVerdict(st, true) {
		case rollout.RolledBack, rollout.Failed, rollout.Failing:
			if s.Unfit[st.App] == "" && slices.ContainsFunc(rendered, func(a render.AppAt) bool {
				return a.App == st.App && a.Digest == st.Wanted && s.ValuesMatcher()(a.App, a.Variables)
			}) {
				out = append(out, st.App)
			}
		}
	}
	return out
}

// valuesOf encodes an app's variable values as JSON.
func valuesOf(a render.AppAt) string {
	if len(a.Variables) == 0 {
		return ""
	}
	data, _ := json.Marshal(a.Variables) // strings, numbers and booleans always encode
	return string(data)
}
