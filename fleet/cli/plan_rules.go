package cli

import (
	"slices"
	"time"

	"github.com/atollhq/atoll/fleet/render/repo"
	"github.com/atollhq/atoll/fleet/render/rulecheck"
)

// windowWarnings returns what the hub would say of a repository's windows and freezes, judged by the declared sites.
func windowWarnings(fleet *repo.Fleet, now time.Time) (warnings []string) {
	sites := make([]rulecheck.Site, len(fleet.Sites))
	for i, s := range fleet.Sites {
		sites[i] = rulecheck.Site{Name: s.Name, Labels: s.Labels, TimeZone: s.TimeZone}
	}
	for _, w := range fleet.Windows {
		if len(sites) == 0 { // only the hub knows this fleet's sites
			w.Spec.Selector = nil
		}
		warnings = slices.Concat(warnings, rulecheck.Window(&w, sites, now), rulecheck.Apps(&w, fleet, false))
	}
	return append(warnings, rulecheck.AlwaysFrozen(fleet.Windows, sites, now)...)
}
