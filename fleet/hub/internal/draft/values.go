package draft

import (
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/atollhq/atoll/fleet/hub/internal/history"
	"github.com/atollhq/atoll/fleet/render"
)

// valueComparer covers content that differs without a different bundle: variable values, and the sites that an app
// targets. It reports whether r introduced content for an app relative to the release baseline, and whether the new
// release would give that content to some site again. sameBundles means that r brought new bundles and that the new
// release repeats them. decided means that the caller does not need again, which is expensive.
type valueComparer func(r *history.Rollout, baseline, app string, sameBundles, decided bool) (introduced, again bool, err error)

// valueComparer compares site by site. A commit that adds or edits one site says nothing about the values that were
// stopped for all others, so one site that would get them again is enough.
func (b *builder) valueComparer() valueComparer {
	changedAt, anyChange := map[string][]string{}, map[string]bool{} // sites by app; all of those sites
	for _, site := range b.diffs {
		for _, app := range site.changed {
			anyChange[site.Name] = true
			changedAt[app] = append(changedAt[app], site.Name)
		}
	}
	cache := map[string]*render.Result{}
	rendered := func(release string) (*render.Result, error) {
		if cache[release] == nil {
			result, err := b.State.Render(release, anyChange)
			if err != nil {
				return nil, err
			}
			cache[release] = result
		}
		return cache[release], nil
	}
	return func(r *history.Rollout, baseline, app string, sameBundles, decided bool) (introduced, again bool, err error) {
		if len(changedAt) == 0 || sameBundles && (b.open.keptAnywhere[app] || len(changedAt[app]) == 0) {
			return sameBundles, sameBundles, nil
		}
		if r.Wave == nil {
			if err := b.State.LoadMembers(r); err != nil {
				return false, false, err
			}
		}
		if !sameBundles && (decided || !r.Changed[app] || len(changedAt[app]) == 0) {
			return r.Changed[app], false, nil
		}
		// Renderings are large, so keep only the two in use.
		maps.DeleteFunc(cache, func(release string, _ *render.Result) bool { return release != baseline && release != r.Spec.Release })
		before, errBefore := rendered(baseline)
		stopped, errStopped := rendered(r.Spec.Release)
		if err = errors.Join(errBefore, errStopped); err == nil {
			again, err = getsAgain(app, changedAt[app], b.Rendered, before, stopped)
		}
		if err != nil { // when in doubt the app stays stopped; a user can resume it
			b.warnings = append(b.warnings, fmt.Errorf("what %s stopped of app %s cannot be compared: %w", r.Name, app, err))
			return true, true, nil
		}
		return true, again, nil
	}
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
