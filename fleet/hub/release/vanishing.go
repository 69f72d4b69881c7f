package release

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"

	"k8s.io/apimachinery/pkg/labels"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/hubapi/regionapi"
	"github.com/atollhq/atoll/fleet/internal/cohort"
	"github.com/atollhq/atoll/fleet/render/repo"
	"github.com/atollhq/atoll/fleet/render/rulecheck"
	"github.com/atollhq/atoll/internal/prose"
)

// checkVanishing refuses what a commit would lose without saying so: a wave or a window through a typo in its selector,
// and what the hub knows of a site through the site's first file. What the newest release has too is never refused.
func (p *Publisher) checkVanishing(ctx context.Context, newest string, fleet *repo.Fleet, cohorts cohort.Set) repo.Findings {
	before := sync.OnceValue(func() *repo.Fleet {
		if newest == "" {
			return &repo.Fleet{}
		}
		was, err := p.cfg.Catalog.SharedFleet(ctx, newest)
		if err != nil { // must not block the commit that repairs the cause
			p.cfg.Log.Warn("an earlier release cannot be compared", "err", err)
			return fleet
		}
		return was
	})
	var findings repo.Findings
	for _, d := range fleet.Sites {
		if stored, known := p.cfg.Sites.Remembered(d.Name); known && stored.Spec.DeclaredIn == "" {
			if lost := omitted(stored, d); len(lost) > 0 && before().Site(d.Name) == nil {
				findings = append(findings, repo.Finding{
					File: d.File, Line: d.Line,
					Text: fmt.Sprintf("site %s would lose what it has at the hub, because a site file replaces that: %s", d.Name, prose.List(lost)),
					Try:  "add that to the file; to drop it on purpose, first remove it with `kubectl edit site " + d.Name + "`",
				})
			}
		}
	}
	if p.cfg.Regions.Own != "" { // only the parent knows all sites
		return findings
	}
	places := sync.OnceValue(func() []rulecheck.Site { return p.places(fleet) })
	for _, c := range choicesOf(fleet) {
		if text := c.typo(places, cohorts); text != "" && !slices.ContainsFunc(choicesOf(before()), c.sameSites) {
			findings = append(findings, repo.Finding{File: c.file, Text: c.subject + " " + text, Try: rulecheck.TypoRemedy})
		}
	}
	return findings
}

// omitted lists what a site has and its declaration does not mention, as a site file would write it. Values of variables
// are left out, because not every pusher may read them.
func omitted(stored *api.Site, d *repo.Site) (lost []string) {
	if stored.Spec.TimeZone != "" && d.TimeZone == "" {
		lost = append(lost, "`timeZone: "+stored.Spec.TimeZone+"`")
	}
	var pairs []string
	for _, key := range slices.Sorted(maps.Keys(stored.Labels)) {
		if _, declared := d.Labels[key]; !declared && key != regionapi.Label {
			pairs = append(pairs, fmt.Sprintf("%s: %q", key, stored.Labels[key]))
		}
	}
	if len(pairs) > 0 {
		lost = append(lost, "`labels: {"+strings.Join(pairs, ", ")+"}`")
	}
	for _, name := range slices.Sorted(maps.Keys(stored.Spec.Variables)) {
		if _, declared := d.Variables[name]; !declared {
			lost = append(lost, "the variable "+name)
		}
	}
	return lost
}

// choice is how a wave, a window or a freeze chooses its sites.
type choice struct {
	file, subject    string
	selector, cohort string
	window           string // its name; empty for a wave
}

func (c choice) sameSites(o choice) bool {
	return c.selector == o.selector && c.cohort == o.cohort && c.window == o.window
}

func (c choice) typo(places func() []rulecheck.Site, cohorts cohort.Set) string {
	if c.cohort != "" {
		names := make([]string, len(cohorts))
		for i := range cohorts {
			names[i] = cohorts[i].Name
		}
		if near := rulecheck.Misspelt(c.cohort, names); near != "" {
			return fmt.Sprintf("names the cohort %s, which does not exist; did you mean %s?", c.cohort, near)
		}
	}
	selector, err := labels.Parse(c.selector)
	if err != nil || selector.Empty() { // package repo has refused an invalid one
		return ""
	}
	return rulecheck.Typo(selector, places())
}

// choicesOf lists each choice of a fleet once.
func choicesOf(fleet *repo.Fleet) (all []choice) {
	addWaves := func(file string, s repo.Strategy) {
		for i, w := range s.Waves {
			c := choice{file: file, subject: "wave " + cmp.Or(w.Name, fmt.Sprint(i+1)), selector: w.Sites, cohort: w.Cohort}
			if !slices.ContainsFunc(all, c.sameSites) {
				all = append(all, c)
			}
		}
	}
	addWaves(repo.FleetFile, fleet.Strategy)
	for _, app := range fleet.Apps {
		addWaves(app.File, app.Strategy)
	}
	for i := range fleet.Windows {
		w := &fleet.Windows[i]
		all = append(all, choice{file: repo.FleetFile, subject: w.Spec.Kind + " " + w.Name, selector: rulecheck.SelectorOf(w).String(), window: w.Name})
	}
	return all
}
