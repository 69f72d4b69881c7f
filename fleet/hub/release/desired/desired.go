// Package desired is the only writer of the sites' desired state.
//
// Callers decide which releases a site is to run, as an assignment.Assignment; this package renders those releases for
// the site and stores the result. Its lock also serialises assigning with making a release, so that no site is assigned
// anything between the drafting of a release's rollouts and their creation.
package desired

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/hub/release/catalog"
	"github.com/atollhq/atoll/fleet/hub/rollout/assignment"
	"github.com/atollhq/atoll/fleet/hub/sites"
	"github.com/atollhq/atoll/fleet/render"
)

// maxCachedReleases is how many of the newest releases keep their renderings in memory.
const maxCachedReleases = 2

// Writer hands out one Tx at a time.
type Writer struct {
	mu sync.Mutex
	tx Tx
}

// Tx is exclusive access to the desired state. It is a lock, not a database transaction: writes take effect at once.
type Tx struct {
	sites   *sites.Store
	catalog *catalog.Catalog
	log     *slog.Logger
	unlock  func()

	rolledOut string
	cache     map[string]renderedSites // by release; a site's entries are dropped when the site changes
}

// NewWriter returns a writer.
func NewWriter(store *sites.Store, releases *catalog.Catalog, log *slog.Logger) *Writer {
	w := &Writer{tx: Tx{sites: store, catalog: releases, log: log, cache: map[string]renderedSites{}}}
	w.tx.unlock = w.mu.Unlock
	return w
}

// Lock waits for exclusive access. That can take as long as a push, so decisions made earlier must be checked again.
func (w *Writer) Lock() *Tx {
	w.mu.Lock()
	return &w.tx
}

// Unlock ends the access.
func (tx *Tx) Unlock() { tx.unlock() }

// Reset forgets everything, because another replica may have led in the meantime.
func (tx *Tx) Reset() {
	clear(tx.cache)
	tx.sites.DropCache()
	tx.rolledOut = ""
}

// RolledOut returns the newest release that is known to have all its rollouts. Older rollouts must assign nothing more.
func (tx *Tx) RolledOut() string { return tx.rolledOut }

// SetRolledOut records that a release has all its rollouts.
func (tx *Tx) SetRolledOut(release string) { tx.rolledOut = release }

// Cache takes over a release's rendering for all sites, so that Assign need not repeat it.
func (tx *Tx) Cache(release string, result *render.Result) {
	tx.cache[release] = make(renderedSites, len(result.Sites))
	tx.cache[release].add(result, maps.Keys(result.Sites), tx.cache[tx.rolledOut])
}

// Forget drops the cached renderings of a site whose inputs have changed.
func (tx *Tx) Forget(site string) {
	for _, rendered := range tx.cache {
		delete(rendered, site)
	}
}

// Reassign renders again for sites that are new or were edited (nil: all). See assignment.Ledger.Reassign.
func (tx *Tx) Reassign(ctx context.Context, changed map[string]bool, ledger *assignment.Ledger) error {
	if changed == nil {
		clear(tx.cache)
	}
	for name := range changed {
		tx.Forget(name)
	}
	assignments, approved, now := map[string]assignment.Assignment{}, ledger.Approved(), time.Now()
	err := tx.sites.VisitSeats(ctx, changed, func(s *sites.Seat) {
		if a, ok := ledger.Reassign(s, tx.catalog.Has(s.Pin), approved, now); ok {
			assignments[s.Site] = a
		}
	})
	if err != nil {
		return err
	}
	return tx.Assign(ctx, assignments)
}

// Assign writes the desired state of sites. A release that cannot be rendered at the moment holds back only the sites
// that need it; the error is about those, and all others are written.
func (tx *Tx) Assign(ctx context.Context, assignments map[string]assignment.Assignment) error {
	if len(assignments) == 0 {
		return nil
	}
	sitesOf := map[string]map[string]bool{} // by release
	needs := make(map[string][]string, len(assignments))
	for site, a := range assignments {
		needs[site] = tx.toRender(site, a)
		for _, release := range needs[site] {
			if sitesOf[release] == nil {
				if !tx.catalog.Has(release) {
					continue
				}
				sitesOf[release] = map[string]bool{}
			}
			sitesOf[release][site] = true
		}
	}
	rendered := map[string]renderedSites{}
	var errs []error
	for release, names := range sitesOf {
		bySite, err := tx.render(ctx, release, names)
		rendered[release], errs = bySite, append(errs, err)
	}
	var rows []sites.Assignment
	for _, site := range slices.Sorted(maps.Keys(assignments)) {
		a := assignments[site]
		base := tx.catalog.Get(a.Release)
		failed := slices.ContainsFunc(needs[site], func(release string) bool { return sitesOf[release] != nil && rendered[release] == nil })
		if failed || base.Name != a.Release { // the site keeps what it has
			continue
		}
		apps, complete, err := tx.appsFor(ctx, site, a, needs[site], rendered)
		if err != nil {
			return err
		}
		if complete {
			rows = append(rows, sites.Assignment{
				Site: site, Release: a.Release, Commit: base.Commit, Apart: a.Overrides, Apps: apps, Given: a.Given, Terms: a.Terms, Changes: a.Changes,
			})
		}
	}
	if err := tx.withholdOutside(ctx, rows); err != nil {
		return err
	}
	changed, err := tx.sites.Assign(ctx, rows)
	if len(changed) > 0 {
		tx.log.Info("sites have something new to run", "sites", len(changed))
	}
	for len(tx.cache) > maxCachedReleases {
		delete(tx.cache, slices.MinFunc(slices.Collect(maps.Keys(tx.cache)), func(a, b string) int {
			return cmp.Compare(tx.catalog.Get(a).Number, tx.catalog.Get(b).Number)
		}))
	}
	return errors.Join(append(errs, err)...)
}

// SetTerms changes when sites may activate what they are assigned. It renders nothing.
func (tx *Tx) SetTerms(ctx context.Context, bySite map[string]sites.Terms) error {
	return tx.sites.SetTerms(ctx, bySite)
}

// render returns a release's apps for at least the named sites, or nil if rendering failed. If only some apps failed,
// it returns the others together with an error.
func (tx *Tx) render(ctx context.Context, release string, names map[string]bool) (renderedSites, error) {
	bySite := tx.cache[release]
	if bySite == nil {
		bySite = renderedSites{}
		tx.cache[release] = bySite
	}
	uncached := map[string]bool{}
	for name := range names {
		if _, ok := bySite[name]; !ok {
			uncached[name] = true
		}
	}
	if len(uncached) == 0 {
		return bySite, nil
	}
	_, result, err := tx.catalog.Render(ctx, tx.catalog.Get(release), uncached)
	if err != nil {
		return nil, err
	}
	if err = catalog.MissingApps(result); err != nil { // keep it out of the cache, so that it is tried again
		bySite, err = maps.Clone(bySite), fmt.Errorf("render %s: %w", release, err)
	}
	bySite.add(result, maps.Keys(uncached), nil)
	return bySite, err
}

// appsFor assembles a site's desired apps. An app that cannot be rendered at the moment keeps its current entry if that
// is of the same release. Otherwise complete is false: the site would seem to have a release that it lacks.
func (tx *Tx) appsFor(ctx context.Context, site string, a assignment.Assignment, releases []string, rendered map[string]renderedSites) (apps []wire.App, complete bool, err error) {
	apps, err = tx.keptApps(ctx, site, a, releases)
	if errors.Is(err, sites.ErrNotFound) { // deleted or reset since the decision
		return nil, false, nil
	}
	if err != nil {
		return nil, false, err
	}
	for _, release := range releases {
		bySite := rendered[release]
		apps = slices.Grow(apps, len(bySite[site].apps))
		for i, app := range bySite[site].apps {
			switch {
			case a.ReleaseOf(app.App) != release:
			case app.Digest == "":
				current, same, err := tx.currentApp(ctx, site, app.App, release)
				if err != nil || !same {
					return nil, false, err
				}
				apps = append(apps, current...)
			default:
				apps = append(apps, wire.App{
					Name: app.App, Bundle: app.Digest, Size: app.Size, Variables: bySite[site].variables[i], Unfit: wire.OneLine(app.Unfit),
				})
			}
		}
	}
	return apps, true, nil
}

// currentApp returns an app's entry in a site's desired state, if any. same is false if it is of another release.
func (tx *Tx) currentApp(ctx context.Context, site, app, release string) (apps []wire.App, same bool, err error) {
	d, err := tx.sites.Desired(ctx, site)
	if errors.Is(err, sites.ErrNotFound) {
		return nil, true, nil
	}
	if err != nil {
		return nil, false, err
	}
	apps = slices.DeleteFunc(d.Apps, func(a wire.App) bool { return a.Name != app })
	same = len(apps) == 0
	if !same {
		err = tx.sites.VisitSeats(ctx, map[string]bool{site: true}, func(s *sites.Seat) { same = s.ReleaseOf(app) == release })
	}
	return apps, same, err
}
