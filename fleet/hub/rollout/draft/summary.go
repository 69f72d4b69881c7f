package draft

import (
	"slices"

	"github.com/atollhq/atoll/fleet/render"
)

// WithoutStopped corrects the renderer's summary. The renderer counts everything that sites lack as a change, also what
// is stopped or comes with an earlier rollout. The byte counts remain upper bounds. newSites counts the sites that the
// commit creates.
func (p *Plan) WithoutStopped(summary render.Plan, newSites int) render.Plan {
	stopped := slices.Clone(p.untouched)
	for _, d := range p.Drafts {
		if d.Repeats != nil {
			stopped = append(stopped, d.Apps...)
		}
	}
	if len(stopped) == 0 {
		return summary
	}
	summary.Apps = slices.Clone(summary.Apps)
	for i, a := range summary.Apps {
		if slices.Contains(stopped, a.Name) {
			summary.Apps[i] = render.AppPlan{Name: a.Name, Change: "stays", Sites: a.Sites, Variants: a.Variants}
		}
	}
	changed, offline := map[string]bool{}, map[string]bool{}
	if p.Site != "" {
		changed[p.Site] = true
	}
	for _, d := range p.Drafts {
		for _, site := range d.candidates {
			if d.Repeats != nil || site.Has {
				continue
			}
			changed[site.Name] = true
			if site.Away {
				offline[site.Name] = true
			}
		}
	}
	summary.SitesChanged, summary.Offline = min(summary.SitesChanged, len(changed)+newSites), min(summary.Offline, len(offline))
	return summary
}
