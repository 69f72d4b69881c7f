package dashboard

import (
	"cmp"
	"context"
	"slices"

	"github.com/atollhq/atoll/fleet/api/hubapi/auditapi"
)

// origin says who put the version of an app that a site runs there.
type origin struct {
	App string `json:"app"`
	// Release introduced that version. It is nil if the site runs none, or none of the hub's releases has it.
	Release *Release `json:"release,omitempty"`
	// Approvals are the promotions and overrides of the rollouts that carried it, newest first.
	Approvals []auditapi.Event `json:"approvals"`

	rollouts []string
}

func (d *Dashboard) origins(ctx context.Context, v *Viewer, site string) ([]origin, error) {
	s, err := d.cfg.Backend.Site(ctx, site)
	if err != nil {
		return nil, err
	}
	f := d.cfg.Fleet
	f.mu.Lock()
	releases, rollouts := slices.Clone(f.releases), slices.Clone(f.rollouts)
	f.mu.Unlock()
	slices.SortFunc(releases, func(a, b Release) int { return cmp.Compare(a.Number, b.Number) })
	all := make([]origin, len(s.Apps))
	for i, app := range s.Apps {
		all[i] = originOf(app, max(s.Current, s.Desired), releases, rollouts)
	}
	const steered = "rollout.steered"
	page, err := d.cfg.Trail.Search(ctx, auditapi.Query{Text: steered, Limit: 10 * auditPageSize, Keep: func(e *auditapi.Event) bool {
		return e.Event == steered && (e.Facts["promote"] != "" || e.Facts["override"] == "true") && d.reveal(v, e) &&
			slices.ContainsFunc(all, func(o origin) bool { return slices.Contains(o.rollouts, e.Facts["rollout"]) })
	}})
	for i := range all {
		for _, e := range page.Events {
			if slices.Contains(all[i].rollouts, e.Facts["rollout"]) {
				all[i].Approvals = append(all[i].Approvals, e)
			}
		}
	}
	return all, err
}

// originOf finds the release that introduced an app's version. A revert introduces a version again, so the last
// introduction up to the site's release counts. releases are in order.
func originOf(app SiteApp, siteRelease string, releases []Release, rollouts []Rollout) origin {
	has := func(i int) bool {
		return i >= 0 && i < len(releases) && slices.Contains(releases[i].Apps[app.Name], app.Actual)
	}
	first := -1
	for i := range releases {
		if has(i) && !has(i-1) && (first < 0 || releases[i].Name <= siteRelease) {
			first = i
		}
	}
	o := origin{App: app.Name, Approvals: []auditapi.Event{}}
	if first < 0 {
		return o
	}
	o.Release = &releases[first]
	for i := first; has(i); i++ { // other values or targets bring the same version in a further rollout
		for _, r := range rollouts {
			main := i == first && len(r.Apps) == 0 && !r.Empty // before 0.5, that did not list its apps
			if r.Release == releases[i].Name && (main || slices.Contains(r.Apps, app.Name)) {
				o.rollouts = append(o.rollouts, r.Name)
			}
		}
	}
	if len(o.rollouts) == 0 { // the audit trail outlasts the rollouts
		o.rollouts = []string{o.Release.Name}
	}
	return o
}
