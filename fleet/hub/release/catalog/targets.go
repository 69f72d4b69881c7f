package catalog

import (
	"context"

	"github.com/atollhq/atoll/fleet/api/hubapi"
	"github.com/atollhq/atoll/fleet/render"
)

// Targets returns the renderer's input for some sites (nil: all). Sites that do not exist are skipped.
func (c *Catalog) Targets(ctx context.Context, only map[string]bool) ([]render.Site, error) {
	all, err := c.cfg.Sites.Current(ctx, only)
	var out []render.Site
	for _, s := range all {
		out = append(out, hubapi.TargetOf(s))
	}
	return out, err
}
