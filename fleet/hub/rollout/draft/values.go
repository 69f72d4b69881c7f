package draft

import (
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/atollhq/atoll/fleet/hub/rollout/assignment"
	"github.com/atollhq/atoll/fleet/render"
)

// repeatsValues is repeats for a change that has no bundle of its own: one of variable values, or of the sites that an
// app targets. It has to compare site by site.
func (b *builder) repeatsValues(r *assignment.Rollout, baseline, app string) (again bool) {
	if len(b.changedAt[app]) == 0 {
		return false
	}
	// Renderings are large, so keep only the two in use.
	maps.DeleteFunc(b.renderings, func(release string, _ *render.Result) bool { return release != baseline && release != r.Spec.Release })
	before, errBefore := b.rendering(baseline)
	brought, errBrought := b.rendering(r.Spec.Release)
	err := errors.Join(errBefore, errBrought)
	if err == nil {
		again, err = getsAgain(app, b.changedAt[app], b.Rendered, before, brought)
	}
	if err != nil { // when in doubt the app stays stopped; a user can resume it
		b.warnings = append(b.warnings, fmt.Errorf("what %s brought of app %s cannot be compared: %w", r.Name, app, err))
		return b.Ledger.StopOf(r, app) != ""
	}
	return again
}

// rendering renders an earlier release for the sites that the new one concerns.
func (b *builder) rendering(release string) (result *render.Result, err error) {
	if b.renderings[release] == nil {
		names := map[string]bool{}
		for _, site := range b.diffs {
			names[site.Name] = true
		}
		b.renderings[release], err = b.State.Render(release, names)
	}
	return b.renderings[release], err
}

// getsAgain reports whether the next release gives one of the named sites what the stopped release had for it and the
// release before that did not.
func getsAgain(app string, names []string, next, before, stopped *render.Result) (bool, error) {
	for _, past := range []*render.Result{before, stopped} {
		if why, missing := past.Missing[app]; missing { // a failed rendering must not let stopped content through
			return false, errors.New(why)
		}
	}
	return slices.ContainsFunc(names, func(site string) bool {
		content := contentOf(next.Sites[site], app)
		return content == contentOf(stopped.Sites[site], app) && content != contentOf(before.Sites[site], app)
	}), nil
}

// contentOf returns a site's bundle and values for an app as comparable text, or "" if the site does not get the app.
func contentOf(apps []render.AppAt, app string) string {
	for _, a := range apps {
		if a.App == app && a.Unfit == "" && a.Digest != "" {
			return string(a.Digest) + valuesOf(a)
		}
	}
	return ""
}
