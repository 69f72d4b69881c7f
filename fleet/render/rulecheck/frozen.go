package rulecheck

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"k8s.io/apimachinery/pkg/labels"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/internal/window"
	"github.com/atollhq/atoll/fleet/render/repo"
	"github.com/atollhq/atoll/internal/prose"
)

// AlwaysFrozen warns of sites whose windows all lie within recurring freezes, so that no release is ever activated.
// Without sites, AlwaysFrozen judges the rules that are for all sites.
func AlwaysFrozen(all []api.Window, sites []Site, now time.Time) (warnings []string) {
	var rules []wire.Window
	var selectors []labels.Selector
	for i := range all {
		rule, selector := repo.WindowRule(&all[i]), SelectorOf(&all[i])
		// A freeze that ends, or that names neither days nor times, is meant to cover windows.
		recurs := rule.LastDay == "" && (len(rule.Days) > 0 || rule.From != "")
		if (!rule.Freeze || recurs) && (len(sites) > 0 || selector.Empty()) {
			rules, selectors = append(rules, rule), append(selectors, selector)
		}
	}
	if !slices.ContainsFunc(rules, isFreeze) {
		return nil
	}
	if len(sites) == 0 {
		sites = []Site{{Name: "sites without another window"}}
	}
	// Thousands of sites share a few schedules, so each schedule is evaluated once.
	schedules, members := map[string][]wire.Window{}, map[string][]string{}
	for _, site := range sites {
		var own []wire.Window
		for i, rule := range rules {
			if selectors[i].Matches(site.Labels) {
				own = append(own, rule)
			}
		}
		key := namesOf(own)
		schedules[key], members[key] = own, append(members[key], site.Name)
	}
	for _, key := range slices.Sorted(maps.Keys(schedules)) {
		own := schedules[key]
		if opens(own, now) || !opens(slices.DeleteFunc(slices.Clone(own), isFreeze), now) {
			continue
		}
		where := slices.Min(members[key])
		if more := len(members[key]) - 1; more > 0 {
			where += " and " + prose.Count(more, "more site")
		}
		warnings = append(warnings, fmt.Sprintf("%s can never activate a release: freezes cover every window (%s); "+
			"move a window or shorten a freeze", where, key))
	}
	return warnings
}

func isFreeze(rule wire.Window) bool { return rule.Freeze }

func namesOf(rules []wire.Window) string {
	names := make([]string, len(rules))
	for i, rule := range rules {
		kind := api.KindWindow
		if rule.Freeze {
			kind = api.KindFreeze
		}
		names[i] = kind + " " + rule.Name
	}
	return strings.Join(names, ", ")
}

// opens needs no time zone, because all rules of a site follow the same wall clock.
func opens(rules []wire.Window, now time.Time) bool {
	calendar, err := window.New(&wire.Schedule{Windows: rules})
	if err != nil {
		return true // validation reports that
	}
	return !slices.ContainsFunc(window.Cases(rules), func(app string) bool {
		_, ok := calendar.For(app).NextOpen(now)
		return !ok
	})
}
