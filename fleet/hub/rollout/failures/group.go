package failures

import (
	"cmp"
	"regexp"
	"slices"

	"github.com/atollhq/atoll/fleet/api/hubapi"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/hub/dashboard"
	"github.com/atollhq/atoll/fleet/hub/images/siteimages"
	"github.com/atollhq/atoll/fleet/hub/rollout/assignment"
	"github.com/atollhq/atoll/fleet/internal/statustext"
)

// figure matches what a metric rule has measured, which differs at every site.
var figure = regexp.MustCompile(`\b\d+(\.\d+)?(e[+-]?\d+)?`)

// causeOf returns what is equal for messages that mean the same.
func causeOf(f *assignment.Failure) string {
	text := statustext.Parse(f.Message)
	message := text.Reason
	if text.Metrics() == wire.MetricsBreached {
		message = figure.ReplaceAllString(message, "…")
	}
	return dashboard.Cause(message, f.Site)
}

// group sorts failures by app and cause. Sites that are connected come first, because only they can send a log.
func group(all []assignment.Failure, connected func(site string) bool) []hubapi.FailureGroup {
	type key struct {
		app, cause string
		undo       bool
	}
	byCause := map[key][]assignment.Failure{}
	for _, f := range all {
		k := key{f.App, causeOf(&f), f.Undo}
		byCause[k] = append(byCause[k], f)
	}
	groups := make([]hubapi.FailureGroup, 0, len(byCause))
	for k, members := range byCause {
		g := hubapi.FailureGroup{App: k.app, Cause: k.cause, Undo: k.undo}
		if !slices.ContainsFunc(members, func(f assignment.Failure) bool { return f.Message != members[0].Message }) {
			g.Cause = members[0].Message
		}
		slices.SortFunc(members, func(a, b assignment.Failure) int { return cmp.Compare(a.Site, b.Site) })
		var before, after []string
		var offline []hubapi.FailedSite
		for _, f := range members {
			site := hubapi.FailedSite{Name: f.Site, Outcome: f.Outcome, At: f.At, Bundle: f.Bundle}
			if f.Message != g.Cause {
				site.Message = f.Message
			}
			if before, after = append(before, f.Before...), append(after, f.After...); connected(f.Site) {
				g.Sites = append(g.Sites, site)
			} else {
				offline = append(offline, site)
			}
		}
		g.Sites, g.Images = append(g.Sites, offline...), siteimages.Compare(before, after)
		groups = append(groups, g)
	}
	slices.SortFunc(groups, func(a, b hubapi.FailureGroup) int {
		return cmp.Or(len(b.Sites)-len(a.Sites), cmp.Compare(a.App, b.App), cmp.Compare(a.Cause, b.Cause), a.Sites[0].At.Compare(b.Sites[0].At))
	})
	return groups
}
