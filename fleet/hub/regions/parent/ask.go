package parent

import (
	"context"

	"github.com/atollhq/atoll/fleet/api/hubapi/regionapi"
)

// Ask reads a path of a region's hub as a viewer of all its sites. The caller checks what its own user may see.
func (p *Parent) Ask(ctx context.Context, region, path string, into any) error {
	return p.ask(ctx, region, regionapi.PathRelay+path, into)
}
