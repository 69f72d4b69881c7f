package catalog

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/hub/objects"
	"github.com/atollhq/atoll/fleet/hub/sites"
	"github.com/atollhq/atoll/fleet/link/content"
	"github.com/atollhq/atoll/fleet/render"
	"github.com/atollhq/atoll/fleet/render/repo"
)

// kindBundles has one row per release, a recordedBundles.
const kindBundles sites.Kind = "made"

// recordedBundles maps an app and a render.Variant.Key to the bundle. Variants that appear later are added.
type recordedBundles map[string]map[string]wire.Digest

// Render renders an indexed release for some sites (nil: all), and stores and records any new bundles. Apps that
// cannot be rendered at the moment are in the result's Missing. The fleet is shared: nobody changes it.
func (c *Catalog) Render(ctx context.Context, e Entry, only map[string]bool) (*repo.Fleet, *render.Result, error) {
	fleet, result, err := c.render(ctx, e, only, render.Index{Bundle: c.cfg.Blobs.Read})
	if err != nil {
		return nil, nil, err
	}
	if err := c.StoreBundles(result); err != nil {
		return nil, nil, err
	}
	return fleet, result, c.RecordBundles(ctx, e.Name, result)
}

// Preview is Render without storing anything.
func (c *Catalog) Preview(ctx context.Context, e Entry, only map[string]bool) (*render.Result, error) {
	_, result, err := c.render(ctx, e, only, render.Index{})
	return result, err
}

// PreviewFor is Preview for one site, which need not exist.
func (c *Catalog) PreviewFor(ctx context.Context, e Entry, site render.Site) (*render.Result, error) {
	_, result, err := c.renderFor(ctx, e, []render.Site{site}, map[string]bool{site.Name: true}, render.Index{})
	return result, err
}

func (c *Catalog) render(ctx context.Context, e Entry, only map[string]bool, index render.Index) (*repo.Fleet, *render.Result, error) {
	targets, err := c.Targets(ctx, only)
	if err != nil {
		return nil, nil, err
	}
	return c.renderFor(ctx, e, targets, only, index)
}

func (c *Catalog) renderFor(ctx context.Context, e Entry, targets []render.Site, only map[string]bool, index render.Index) (*repo.Fleet, *render.Result, error) {
	fleet, err := c.sharedFleetAt(ctx, e)
	if err != nil {
		return nil, nil, err
	}
	renderer, err := c.renderer(ctx, e.Name)
	if err != nil {
		return nil, nil, err
	}
	renderer.SkipPlan, renderer.Commit = true, c.commits(ctx, e)
	some := *fleet
	if only != nil { // the renderer adds every site that the repository declares
		some.Sites = slices.DeleteFunc(slices.Clone(fleet.Sites), func(s *repo.Site) bool { return !only[s.Name] })
	}
	some.Sites, targets, err = c.withInputs(ctx, e, &some, targets)
	if err != nil {
		return nil, nil, err
	}
	result, findings := renderer.Render(ctx, &some, targets, index)
	if err := findings.Err(); err != nil {
		return nil, nil, fmt.Errorf("render %s for sites as they are now: %w", e.Name, err)
	}
	return fleet, result, nil
}

// renderer returns a renderer that reuses a release's cohorts and bundles.
func (c *Catalog) renderer(ctx context.Context, release string) (*render.Renderer, error) {
	cohorts, err := c.Cohorts(ctx, release)
	if err != nil {
		return nil, err
	}
	renderer := c.cfg.Renderer
	renderer.Cohorts = cohorts.Of
	if c.cfg.Images != nil {
		renderer.Images = c.cfg.Images(release)
	}
	renderer.Made, renderer.MadeKeys, err = c.Made(ctx, release)
	return &renderer, err
}

// commits returns a render.Renderer.Commit, which is called only after some input has exceeded a limit.
func (c *Catalog) commits(ctx context.Context, e Entry) func(team string) string {
	read := sync.OnceValues(func() (*api.Release, error) { return c.cfg.Objects.Release(ctx, e.Name) })
	return func(team string) string {
		if rel, err := read(); err == nil {
			for _, part := range rel.Spec.Commits {
				if part.Source == cmp.Or(team, objects.DefaultSource) {
					return part.Commit
				}
			}
		}
		return e.Commit
	}
}

// Made returns a render.Renderer.Made and MadeKeys with the bundles of a release.
func (c *Catalog) Made(ctx context.Context, release string) (made func(app, key string) ([]byte, error), keys func(app string) []string, err error) {
	bundles, err := c.recorded(ctx, release)
	if err != nil {
		return nil, nil, err
	}
	keys = func(app string) []string { return slices.Collect(maps.Keys(bundles[app])) }
	return func(app, key string) ([]byte, error) {
		digest, ok := bundles[app][key]
		if !ok {
			return nil, nil
		}
		data, err := c.cfg.Blobs.Read(digest)
		if errors.Is(err, content.ErrNotFound) || errors.Is(err, content.ErrDamaged) {
			c.cfg.Log.Debug("a bundle is made anew", "release", release, "app", app, "err", err) // it was collected as unused
			return nil, nil
		}
		return data, err
	}, keys, nil
}

func (c *Catalog) recorded(ctx context.Context, release string) (recordedBundles, error) {
	body, err := c.cfg.Sites.Object(ctx, kindBundles, release)
	if errors.Is(err, sites.ErrNotFound) {
		return nil, nil // an older hub made the release
	}
	var bundles recordedBundles
	if err == nil {
		err = json.Unmarshal(body, &bundles)
	}
	if err != nil {
		return nil, fmt.Errorf("look up the bundles of %s: %w", release, err)
	}
	return bundles, nil
}

// RecordBundles records which bundle each variant of a release is. Call it before any site is assigned the bundles.
func (c *Catalog) RecordBundles(ctx context.Context, release string, result *render.Result) error {
	known, err := c.recorded(ctx, release)
	if err != nil {
		return err
	}
	updated := recordedBundles{}
	for app, variants := range known {
		updated[app] = maps.Clone(variants)
	}
	for _, v := range result.Variants {
		if updated[v.App] == nil {
			updated[v.App] = map[string]wire.Digest{}
		}
		updated[v.App][v.Key] = v.Digest // differs from the recorded one only if that bundle was lost
	}
	if objects.SameJSON(known, updated) {
		return nil
	}
	body, err := json.Marshal(updated)
	if err != nil {
		return err
	}
	if err := c.cfg.Sites.ChangeObject(ctx, kindBundles, release, func([]byte) ([]byte, error) { return body, nil }); err != nil {
		return fmt.Errorf("note the bundles of %s: %w", release, err)
	}
	return nil
}

// StoreBundles writes the bundles of a rendering to the content store.
func (c *Catalog) StoreBundles(result *render.Result) error {
	for digest, bundle := range result.Bundles {
		got, err := c.cfg.Blobs.Put(bundle)
		if err == nil && got != digest {
			err = fmt.Errorf("bundle %s has the digest %s", digest, got)
		}
		if err != nil {
			return fmt.Errorf("keep the bundles: %w", err)
		}
	}
	return nil
}

// MissingApps returns an error for the apps that could not be rendered, or nil.
func MissingApps(result *render.Result) error {
	if result == nil || len(result.Missing) == 0 {
		return nil
	}
	var errs []error
	for _, app := range slices.Sorted(maps.Keys(result.Missing)) {
		errs = append(errs, fmt.Errorf("app %s: %s", app, result.Missing[app]))
	}
	return errors.Join(errs...)
}
