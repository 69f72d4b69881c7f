package release

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/atollhq/atoll/fleet/api/hubapi"
	"github.com/atollhq/atoll/fleet/render"
	"github.com/atollhq/atoll/fleet/render/repo"
	"github.com/atollhq/atoll/internal/prose"
)

// How long the regions may take over their plans. A slow region must not hold up the push of an urgent fix.
const (
	regionsWaitPush = 15 * time.Second
	regionsWaitPlan = 2 * time.Minute
)

// maxRegionFindings keeps one region's refusal from filling the list of warnings.
const maxRegionFindings = 5

// coverRegions extends a review that has passed to the sites of the hub's regions.
func (p *Publisher) coverRegions(ctx context.Context, r *review, trusted bool, wait time.Duration) {
	if p.cfg.Regions.Plans == nil || r.change.team != "" { // a region's plan is of the platform's files
		return
	}
	ctx, cancel := context.WithTimeout(ctx, wait)
	defer cancel()
	if plans := p.cfg.Regions.Plans(ctx, r.fleet.Files, trusted); len(plans) > 0 {
		total, table := withRegions(*r.summary, plans)
		r.summary, r.rollout = &total, r.rollout+table
	}
}

// withRegions returns the plan of the whole fleet, and a table of the regions. A region's refusal is only a warning:
// its cause may be repaired in the region before its turn, and must not keep a fix from the regions before it.
func withRegions(own render.Plan, regions []hubapi.RegionPlan) (total render.Plan, table string) {
	var text strings.Builder
	tw := tabwriter.NewWriter(&text, 0, 0, 2, ' ', 0)
	fmt.Fprintln(tw, "\nREGION\tSITES\tCHANGED\tPLAN")
	var gaps, warnings []string
	addPlan(&total, own)
	for _, r := range regions {
		switch findings := r.Answer.Findings; {
		case r.Err != nil:
			total.Unplanned += r.Sites
			gaps = append(gaps, fmt.Sprintf("region %s is not in this plan: %s", r.Name, repo.Printable(r.Err.Error())))
			fmt.Fprintf(tw, "%s\t%d\t?\tunknown\n", r.Name, r.Sites)
		case len(findings) > 0:
			total.Sites, total.Refusing = total.Sites+r.Sites, append(total.Refusing, r.Name)
			for _, f := range findings[:min(len(findings), maxRegionFindings)] {
				gaps = append(gaps, fmt.Sprintf("region %s will refuse this commit, and later regions will wait: %s", r.Name, f))
			}
			fmt.Fprintf(tw, "%s\t%d\t0\trefused: %s\n", r.Name, r.Sites, prose.Count(len(findings), "problem"))
		default:
			addPlan(&total, *r.Answer.Plan)
			for _, w := range warningsOf(r.Answer) {
				if !slices.Contains(own.Warnings, w) {
					warnings = append(warnings, "region "+r.Name+": "+w)
				}
			}
			fmt.Fprintf(tw, "%s\t%d\t%d\taccepted\n", r.Name, r.Answer.Sites, r.Answer.SitesChanged)
		}
	}
	_ = tw.Flush() // into memory
	total.Warnings = slices.Concat(gaps, own.Warnings, warnings)
	slices.SortFunc(total.Apps, func(a, b render.AppPlan) int { return strings.Compare(a.Name, b.Name) })
	return total, text.String()
}

// warningsOf includes the warnings about waves, which a hub gives only as text.
func warningsOf(plan hubapi.Plan) []string {
	all := slices.Clone(plan.Warnings)
	for line := range strings.SplitSeq(plan.Rollout, "\n") {
		if text, ok := strings.CutPrefix(line, "warning: "); ok {
			all = append(all, text)
		}
	}
	return all
}

func addPlan(total *render.Plan, p render.Plan) {
	total.Sites += p.Sites
	total.SitesChanged += p.SitesChanged
	total.Offline += p.Offline
	total.BytesTotal += p.BytesTotal
	total.BytesPerSite = max(total.BytesPerSite, p.BytesPerSite)
	total.Apps = merged(total.Apps, p.Apps, func(a render.AppPlan) string { return a.Name }, addApp)
	total.Images = merged(total.Images, p.Images, func(i render.ImagePlan) string { return i.App + " " + i.Reference },
		func(sum *render.ImagePlan, i render.ImagePlan) { sum.Bytes = max(sum.Bytes, i.Bytes) })
}

func addApp(total *render.AppPlan, a render.AppPlan) {
	total.Sites += a.Sites
	total.Changed += a.Changed
	total.Values += a.Values
	total.Bytes, total.AtSite = max(total.Bytes, a.Bytes), total.AtSite || a.AtSite
	switch {
	case total.Change == a.Change:
	case total.Changed > 0:
		total.Change = "changed"
	case total.Values > 0:
		total.Change = "values"
	default: // the same at one hub, and stopped at the other
		total.Change = "stays"
	}
	union := func(a, b []string) []string { return slices.Compact(slices.Sorted(slices.Values(slices.Concat(a, b)))) }
	total.Added, total.Altered = union(total.Added, a.Added), union(total.Altered, a.Altered)
	total.Variants = merged(total.Variants, a.Variants, func(v render.Variant) string { return v.Name + string(v.Digest) },
		func(sum *render.Variant, v render.Variant) { sum.Sites += v.Sites })
	total.Deleted = merged(total.Deleted, a.Deleted, func(r render.Removal) render.Removal { r.Sites = 0; return r },
		func(sum *render.Removal, r render.Removal) { sum.Sites += r.Sites })
	total.Hooks = merged(total.Hooks, a.Hooks, func(h render.HookRun) render.HookRun { h.Sites = 0; return h },
		func(sum *render.HookRun, h render.HookRun) { sum.Sites += h.Sites })
}

// merged returns the items of both lists, with those of equal keys added up. It changes neither list.
func merged[T any, K comparable](first, second []T, key func(T) K, add func(*T, T)) (all []T) {
	index := map[K]int{}
	for _, item := range slices.Concat(first, second) {
		if i, ok := index[key(item)]; ok {
			add(&all[i], item)
		} else {
			index[key(item)], all = len(all), append(all, item)
		}
	}
	return all
}
