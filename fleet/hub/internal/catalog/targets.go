package catalog

import (
	"context"
	"errors"
	"maps"
	"slices"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/internal/hubapi"
	"github.com/atollhq/atoll/fleet/render"
	"github.com/atollhq/atoll/fleet/sites"
)

// maxLookups is the number of sites from which listing all is faster than reading each.
const maxLookups = 500

// Targets returns the renderer's input for some sites (nil: all). Sites that do not exist are skipped.
func (c *Catalog) Targets(ctx context.Context, only map[string]bool) ([]render.Site, error) {
	var out []render.Site
	err := c.eachSite(ctx, only, func(s *api.Site) { out = append(out, hubapi.TargetOf(s)) })
	return out, err
}

func (c *Catalog) eachSite(ctx context.Context, only map[string]bool, do func(*api.Site)) error {
	if only != nil && len(only) < maxLookups {
		for _, name := range slices.Sorted(maps.Keys(only)) {
			s, err := c.cfg.Sites.Get(ctx, name)
			if err == nil {
				do(s)
			} else if !errors.Is(err, sites.ErrNotFound) {
				return err
			}
		}
		return nil
	}
	for after := ""; ; {
		page, err := c.cfg.Sites.List(ctx, nil, after, 1000)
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
