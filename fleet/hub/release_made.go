package hub

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/content"
	"github.com/atollhq/atoll/fleet/hub/internal/objects"
	"github.com/atollhq/atoll/fleet/render"
	"github.com/atollhq/atoll/fleet/repo"
	"github.com/atollhq/atoll/fleet/sites"
)

// A release is what it was when it was made. Its commit is rendered again whenever sites change, and after every start of the hub, which may be
// another version by then: were its libraries to write one byte differently, every shop would get something new at once, outside all waves. So it is
// noted which bundle each variant was, and that bundle is taken again.

// kindMade is a row for each release, a madeBefore.
const kindMade sites.Kind = "made"

// madeBefore are the bundles of a release by app and render.Variant.Key. Variants that no site had at first come later.
type madeBefore map[string]map[string]wire.Digest

func (r *releases) madeOf(ctx context.Context, release string) (madeBefore, error) {
	body, err := r.p.sites.Object(ctx, kindMade, release)
	if errors.Is(err, sites.ErrNotFound) {
		return nil, nil // a hub of before made it
	}
	var made madeBefore
	if err == nil {
		err = json.Unmarshal(body, &made)
	}
	if err != nil {
		return nil, fmt.Errorf("look up the bundles of %s: %w", release, err)
	}
	return made, nil
}

// noteMade notes the bundles of a release, before anybody is told of them.
func (r *releases) noteMade(ctx context.Context, release string, made *render.Result) error {
	known, err := r.madeOf(ctx, release)
	if err != nil {
		return err
	}
	now := madeBefore{}
	for app, variants := range known {
		now[app] = maps.Clone(variants)
	}
	for _, v := range made.Variants {
		if now[v.App] == nil {
			now[v.App] = map[string]wire.Digest{}
		}
		now[v.App][v.Key] = v.Digest // another one than before only when that is lost
	}
	if objects.SameJSON(known, now) {
		return nil
	}
	body, err := json.Marshal(now)
	if err != nil {
		return err
	}
	if err := r.p.sites.ChangeObject(ctx, kindMade, release, func([]byte) ([]byte, error) { return body, nil }); err != nil {
		return fmt.Errorf("note the bundles of %s: %w", release, err)
	}
	return nil
}

// renderer renders a release as it was made.
func (r *releases) renderer(ctx context.Context, release string) (*render.Renderer, error) {
	made, err := r.madeOf(ctx, release)
	if err != nil {
		return nil, err
	}
	cohorts, err := r.cohortsAt(ctx, release)
	if err != nil {
		return nil, err
	}
	again := r.accepting
	again.Cohorts = cohorts.Of
	again.Made = func(app, key string) ([]byte, error) {
		digest, ok := made[app][key]
		if !ok {
			return nil, nil
		}
		data, err := r.p.blobs.Read(digest)
		if errors.Is(err, content.ErrNotFound) || errors.Is(err, content.ErrDamaged) {
			r.p.log.Debug("a bundle is made anew", "release", release, "app", app, "err", err) // nobody had it for long
			return nil, nil
		}
		return data, err
	}
	return &again, nil
}

// renderReleased renders a release for sites as they are now.
func (r *releases) renderReleased(ctx context.Context, release string, fleet *repo.Fleet, to []render.Site) (*render.Result, error) {
	renderer, err := r.renderer(ctx, release)
	if err != nil {
		return nil, err
	}
	made, err := r.renderWith(ctx, renderer, fleet, to)
	if err != nil {
		return nil, err
	}
	return made, r.noteMade(ctx, release, made)
}
