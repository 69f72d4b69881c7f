package hub

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/internal/prose"
	"github.com/atollhq/atoll/fleet/render"
	"github.com/atollhq/atoll/fleet/sites"
)

// What was halted, held or undone stays so when somebody pushes something else: a release that brings the same content of an app again gives it a
// rollout of its own, which begins as the other ended, held or undone. Nothing is noted for that: rollouts say what was stopped, releases what they
// brought. A new content is a new try, and to resume the rollout is a person's word that this content is right.

// bundles are what apps are in a release: the digests of their variants, by app.
type bundles map[string][]string

func bundlesOf(rel *api.Release) bundles {
	out := bundles{}
	for _, a := range rel.Spec.Apps {
		for _, v := range a.Variants {
			out[a.Name] = append(out[a.Name], v.Digest)
		}
	}
	return out
}

func bundlesMade(made *render.Result) bundles {
	out := bundles{}
	for _, v := range made.Variants {
		out[v.App] = append(out[v.App], string(v.Digest))
	}
	return out
}

// has tells whether all digests are among those of an app. Fewer variants are the same content for fewer sites.
func (b bundles) has(app string, digests []string) bool {
	return len(digests) > 0 && !slices.ContainsFunc(digests, func(d string) bool { return !slices.Contains(b[app], d) })
}

// stops finds the apps of a new release whose content is stopped, with the rollout that was. past are the rollouts before it, the newest first; at is
// what a release brought; blamed tells whether some site cannot live with a content; beyond is beyondBundles.
func stops(past []*rolling, now bundles, at func(release string) (bundles, error), blamed func(app string, digests []string) bool, beyond beyondBundles) (map[string]*rolling, error) {
	out := map[string]*rolling{}
	// brings finds what a rollout was the first to bring, and of that what still is the same; those that failed of all apps that came together. only, when
	// not empty, is the app that it is asked for.
	brings := func(r *rolling, only string) (same, failed []string, err error) {
		after, err := at(r.spec.Release)
		if err != nil {
			return nil, nil, err
		}
		last := cmp.Or(r.spec.Undo, r.previous)
		before, err := at(last)
		if err != nil {
			return nil, nil, err
		}
		for app, digests := range after {
			if !r.covers(app) || only != "" && only != app {
				continue
			}
			brought, again := !before.has(app, digests), after.has(app, now[app]) && !before.has(app, now[app])
			if !brought || again && out[app] == nil {
				if brought, again, err = beyond(r, last, app, again, out[app] != nil); err != nil {
					return nil, nil, err
				}
			}
			if brought && blamed(app, digests) {
				failed = append(failed, app)
			}
			if brought && again {
				same = append(same, app)
			}
		}
		return same, failed, nil
	}
	asked := map[string]bool{}
	for i, r := range past {
		if !r.policy.Stopped() {
			continue
		}
		if r.beganStopped() { // as one of each release since has: the newest and the one that was stopped first say it for all
			key := fmt.Sprint(r.spec.Apps, r.spec.Reason)
			if asked[key] {
				continue
			}
			asked[key] = true
		}
		same, failed, err := brings(r, "")
		if err != nil {
			return nil, err
		}
		for _, app := range same {
			// The halt rule stops what came together; it is the apps that failed that stay so. A person's word is for all, in the releases since too.
			if out[app] != nil || r.by == "" && !r.beganStopped() && len(failed) > 0 && !slices.Contains(failed, app) {
				continue
			}
			resumed := false // since then
			for _, later := range past[:i] {
				if later.number == r.number || later.policy.Stopped() || !later.covers(app) {
					continue
				}
				again, _, err := brings(later, app)
				if err != nil {
					return nil, err
				}
				resumed = resumed || slices.Contains(again, app)
			}
			if !resumed {
				out[app] = r
			}
		}
	}
	return out, nil
}

// pushOrResume ends the reason of a rollout that begins stopped.
const pushOrResume = "; push a fix, or resume it"

// beganStopped tells whether a rollout is stopped because another one was.
func (r *rolling) beganStopped() bool { return strings.HasSuffix(r.spec.Reason, pushOrResume) }

// whyStopped says in whose name further sites are kept from a content.
func whyStopped(r *rolling) string {
	if r.beganStopped() {
		return r.spec.Reason
	}
	what := "halted"
	switch {
	case r.policy.Undo:
		what = "undone"
	case r.by != "":
		what = "held"
	}
	text := fmt.Sprintf("this content was %s by %s", what, cmp.Or(r.by, "the hub"))
	if text += " in " + r.name; r.spec.Reason != "" {
		text += " (" + prose.Truncate(r.spec.Reason, 700) + ")"
	}
	return text + pushOrResume
}

// past reads the rollouts before that of a release, the newest first.
func (r *releases) past(ctx context.Context, release string) ([]*rolling, error) {
	client := r.p.objects
	past, err := r.p.rollouts.read(ctx, client)
	return slices.DeleteFunc(past, func(p *rolling) bool { return p.spec.Release == release }), err // a crash has left some of its own
}

// stopped finds the apps of a new release whose content is stopped.
func (r *releases) stopped(ctx context.Context, past []*rolling, made *render.Result, news []siteNews, keeps map[string]bool) (map[string]*rolling, error) {
	if !slices.ContainsFunc(past, func(p *rolling) bool { return p.policy.Stopped() }) {
		return nil, nil
	}
	failed := map[string]bool{}
	err := r.p.sites.EachSeat(ctx, nil, func(s *sites.Seat) {
		for _, st := range s.States {
			if s.Unfit[st.App] != "" {
				continue // the site never tried the bundle
			}
			if st.State == wire.StateRolledBack || st.State == wire.StateFailed || st.State == wire.StateDegraded {
				failed[st.App+" "+string(st.Wanted)] = true
			}
		}
	})
	if err != nil {
		return nil, err
	}
	return stops(past, bundlesMade(made), r.bundlesAt(ctx), func(app string, digests []string) bool {
		return slices.ContainsFunc(digests, func(d string) bool { return failed[app+" "+d] })
	}, r.beyondBundles(ctx, made, news, keeps))
}

// bundlesAt returns what reads what releases brought, each once.
func (r *releases) bundlesAt(ctx context.Context) func(release string) (bundles, error) {
	known := map[string]bundles{"": nil}
	return func(name string) (bundles, error) {
		if c, ok := known[name]; ok {
			return c, nil
		}
		client := r.p.objects
		rel, err := client.Release(ctx, name)
		if err != nil && !errors.Is(err, sites.ErrNotFound) {
			return nil, err
		}
		if err == nil {
			known[name] = bundlesOf(rel)
		}
		return known[name], nil
	}
}
