package hub

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"golang.org/x/sync/errgroup"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/hub/internal/objects"
	"github.com/atollhq/atoll/fleet/internal/hubapi"
	"github.com/atollhq/atoll/fleet/internal/prose"
	"github.com/atollhq/atoll/fleet/render"
	"github.com/atollhq/atoll/fleet/repo"
	"github.com/atollhq/atoll/fleet/sites"
)

// targets lists the sites that a fleet is rendered for. only, when not nil, names them.
func (r *releases) targets(ctx context.Context, only map[string]bool) ([]render.Site, error) {
	var out []render.Site
	err := r.eachSite(ctx, only, func(s *api.Site) { out = append(out, targetOf(s)) })
	return out, err
}

// fewSites are looked up one by one.
const fewSites = 500

// eachSite calls do with each of the sites that only names, or all. One that is not there is passed over.
func (r *releases) eachSite(ctx context.Context, only map[string]bool, do func(*api.Site)) error {
	if only != nil && len(only) < fewSites {
		for _, name := range slices.Sorted(maps.Keys(only)) {
			s, err := r.p.sites.Get(ctx, name)
			if err == nil {
				do(s)
			} else if !errors.Is(err, sites.ErrNotFound) {
				return err
			}
		}
		return nil
	}
	for after := ""; ; {
		page, err := r.p.sites.List(ctx, nil, after, 1000)
		if err != nil {
			return err
		}
		for i := range page.Sites {
			if only == nil || only[page.Sites[i].Name] {
				do(&page.Sites[i])
			}
		}
		if after = page.Next; after == "" {
			return nil
		}
	}
}

func targetOf(s *api.Site) render.Site { return hubapi.TargetOf(s) }

// appsOf turns what was rendered for a site into what the site is told.
func appsOf(at []render.AppAt) []wire.App {
	out := make([]wire.App, 0, len(at))
	for _, a := range at {
		out = append(out, wire.App{Name: a.App, Bundle: a.Digest, Size: a.Size, Variables: a.Variables, Unfit: wire.OneLine(a.Unfit)})
	}
	return out
}

// want is which releases a site is to run: one, and others for some of its apps.
type want struct {
	release string
	apart   map[string]string // by app; an empty release is that it does not have the app yet
	given   sites.Times       // sites.Assignment.Given
}

// of is the release of an app.
func (w want) of(app string) string {
	if r, ok := w.apart[app]; ok {
		return r
	}
	return w.release
}

// tellSites brings sites (nil: all) that have changed to what they are to run of the releases that they were told before; those that
// were told nothing, to what is approved. Who gets another release, and when, is the business of rollouts. It is called with mu held.
func (r *releases) tellSites(ctx context.Context, only map[string]bool) error {
	if only == nil {
		clear(r.rendered)
	}
	for name := range only {
		for _, sites := range r.rendered {
			delete(sites, name)
		}
	}
	release, apart, approved := r.p.rollouts.approved()
	wants := map[string]want{}
	err := r.p.sites.EachSeat(ctx, only, func(s *sites.Seat) {
		_, pinned := r.known[s.Pin]
		switch {
		case s.Suspend:
		case s.Pin != "" && pinned:
			wants[s.Site] = want{release: s.Pin}
		case s.Release != "" || len(s.Apart) > 0:
			wants[s.Site] = want{release: s.Release, apart: s.Apart}
		case approved:
			wants[s.Site] = want{release, apart, r.p.rollouts.gives(s, nil)}
		}
	})
	if err != nil {
		return err
	}
	return r.assign(ctx, wants)
}

// tell gives sites what a rollout wants them to run, and returns that. wanted is asked once nothing else is released or told.
func (r *releases) tell(ctx context.Context, wanted func() (map[string]want, error)) (map[string]want, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	wants, err := wanted()
	if err != nil {
		return nil, err
	}
	return wants, r.assign(ctx, wants)
}

// missingApps is the error of apps that could not be rendered.
func missingApps(made *render.Result) error {
	if made == nil || len(made.Missing) == 0 {
		return nil
	}
	var errs []error
	for _, app := range slices.Sorted(maps.Keys(made.Missing)) {
		errs = append(errs, fmt.Errorf("app %s: %s", app, made.Missing[app]))
	}
	return errors.Join(errs...)
}

// renderedFor returns what sites get of a release; nil when that is not known now. When apps are missing in it, there is an error beside it.
func (r *releases) renderedFor(ctx context.Context, release string, members map[string]bool) (map[string][]render.AppAt, error) {
	there := r.rendered[release]
	if there == nil {
		there = map[string][]render.AppAt{}
		r.rendered[release] = there
	}
	missing := map[string]bool{}
	for name := range members {
		if _, ok := there[name]; !ok {
			missing[name] = true
		}
	}
	if len(missing) == 0 {
		return there, nil
	}
	made, err := r.renderAgain(ctx, release, missing)
	if err != nil {
		return nil, err
	}
	err = missingApps(made)
	if err != nil { // it is not remembered, but tried again
		there, err = maps.Clone(there), fmt.Errorf("render %s: %w", release, err)
	}
	for name := range missing {
		if apps, ok := made.Sites[name]; ok {
			there[name] = apps
		}
	}
	return there, err
}

// keepRendered is of how many releases, the newest, what they are for sites is kept in memory.
const keepRendered = 3

// renderAgain renders a release for sites as they are now.
func (r *releases) renderAgain(ctx context.Context, name string, members map[string]bool) (*render.Result, error) {
	rel := r.known[name]
	source, err := r.p.objects.Source(ctx, rel.Spec.Source)
	if err != nil {
		return nil, err
	}
	tree, err := r.trees.Tree(ctx, source, rel.Spec.Commit)
	if err != nil {
		return nil, fmt.Errorf("open commit %s of %s: %w", prose.ShortCommit(rel.Spec.Commit), name, err)
	}
	fleet, findings := repo.Load(tree)
	if err := findings.Err(); err != nil {
		return nil, fmt.Errorf("read %s: %w", name, err)
	}
	if err := r.dropUnreleased(ctx, name, fleet); err != nil {
		return nil, err
	}
	to, err := r.targets(ctx, members)
	if err != nil {
		return nil, err
	}
	made, err := r.renderReleased(ctx, name, fleet, to)
	if err != nil {
		return nil, fmt.Errorf("render %s for sites as they are now: %w", name, err)
	}
	return made, nil
}

// assign tells sites what to run. It is called with mu held. What cannot be rendered now is in the way of those alone who are to run it: the error is
// about them, and all others are told.
func (r *releases) assign(ctx context.Context, wants map[string]want) error {
	if len(wants) == 0 {
		return nil
	}
	members := map[string]map[string]bool{} // of releases
	for site, w := range wants {
		for _, release := range append(slices.Collect(maps.Values(w.apart)), w.release) {
			if _, known := r.known[release]; !known {
				continue
			}
			if members[release] == nil {
				members[release] = map[string]bool{}
			}
			members[release][site] = true
		}
	}
	made := map[string]map[string][]render.AppAt{}
	var errs []error
	for release, of := range members {
		bySite, err := r.renderedFor(ctx, release, of)
		made[release], errs = bySite, append(errs, err)
	}
	var assignments []sites.Assignment
	for _, site := range slices.Sorted(maps.Keys(wants)) {
		w := wants[site]
		if _, known := r.known[w.release]; !known && w.release != "" {
			continue // it keeps what it has
		}
		if w.lacks(made) {
			continue
		}
		apps, complete, err := r.appsFor(ctx, site, w, made)
		if err != nil {
			return err
		}
		if complete {
			assignments = append(assignments, sites.Assignment{Site: site, Release: w.release, Commit: r.commitOf(w.release), Apart: w.apart, Apps: apps, Given: w.given})
		}
	}
	told, err := r.p.sites.Assign(ctx, assignments)
	if len(told) > 0 {
		r.p.log.Info("sites have something new to run", "sites", len(told))
	}
	for len(r.rendered) > keepRendered {
		delete(r.rendered, slices.MinFunc(slices.Collect(maps.Keys(r.rendered)), func(a, b string) int {
			return cmp.Compare(r.known[a].Spec.Number, r.known[b].Spec.Number)
		}))
	}
	return errors.Join(append(errs, err)...)
}

// lacks tells whether one of the releases could not be rendered at all.
func (w want) lacks(made map[string]map[string][]render.AppAt) bool {
	for _, release := range append(slices.Collect(maps.Values(w.apart)), w.release) {
		if bySite, asked := made[release]; asked && bySite == nil {
			return true
		}
	}
	return false
}

// appsFor is what a site is told. Of an app that cannot be rendered now it keeps what it was told of the same release. When that is of another
// release, the site is not told anything yet (complete is false): it would be taken to have what it does not have.
func (r *releases) appsFor(ctx context.Context, site string, w want, made map[string]map[string][]render.AppAt) (apps []wire.App, complete bool, err error) {
	for release, bySite := range made {
		var there []render.AppAt
		for _, app := range bySite[site] {
			switch {
			case w.of(app.App) != release:
			case app.Digest == "":
				before, same, err := r.toldBefore(ctx, site, app.App, release)
				if err != nil || !same {
					return nil, false, err
				}
				apps = append(apps, before...)
			default:
				there = append(there, app)
			}
		}
		apps = append(apps, appsOf(there)...)
	}
	return apps, true, nil
}

// toldBefore is what a site was told of an app, if anything. same is false when that is of another release.
func (r *releases) toldBefore(ctx context.Context, site, app, release string) (apps []wire.App, same bool, err error) {
	d, err := r.p.sites.Desired(ctx, site)
	if errors.Is(err, sites.ErrNotFound) {
		return nil, true, nil
	}
	if err != nil {
		return nil, false, err
	}
	apps = slices.DeleteFunc(d.Apps, func(a wire.App) bool { return a.Name != app })
	same = len(apps) == 0
	if !same {
		err = r.p.sites.EachSeat(ctx, map[string]bool{site: true}, func(s *sites.Seat) { same = s.ReleaseOf(app) == release })
	}
	return apps, same, err
}

// declareSites brings sites to what the repository says about them. A site that it no longer declares stays, with what it had.
func (r *releases) declareSites(ctx context.Context, fleet *repo.Fleet) error {
	// At once, because changes that wait together share a transaction.
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(declareAtOnce)
	for _, d := range fleet.Sites {
		g.Go(func() error {
			err := r.p.sites.Modify(ctx, d.Name, func(s *api.Site) (bool, error) { return declare(s, d), nil })
			if errors.Is(err, sites.ErrNotFound) {
				fresh := objects.NewSite(d.Name)
				declare(fresh, d)
				fresh.Generation = 1
				_, err = r.p.sites.Create(ctx, fresh)
			}
			if err != nil && !errors.Is(err, sites.ErrExists) {
				return fmt.Errorf("site %s of %s: %w", d.Name, d.File, err)
			}
			return nil
		})
	}
	return g.Wait()
}

const declareAtOnce = 200

// declare writes what the repository says about a site into it, and tells whether that changed anything.
func declare(s *api.Site, d *repo.Site) bool {
	before := s.DeepCopy()
	s.Labels = maps.Clone(d.Labels)
	s.Spec.Variables = nil
	if len(d.Variables) > 0 {
		s.Spec.Variables = map[string]api.Value{}
		for name, v := range d.Variables {
			s.Spec.Variables[name] = api.ValueOf(v.Value)
		}
	}
	s.Spec.TimeZone, s.Spec.DeclaredIn = d.TimeZone, d.File
	s.Spec.Network = api.NetworkProfile{BytesPerSecond: d.Network.BytesPerSecond}
	if d.Network.MayBeAwayFor > 0 {
		s.Spec.Network.MayBeAwayFor = &metav1.Duration{Duration: d.Network.MayBeAwayFor}
	}
	same := objects.SameJSON(before.Spec, s.Spec)
	if !same {
		s.Generation++
	}
	return !same || !maps.Equal(before.Labels, s.Labels)
}
