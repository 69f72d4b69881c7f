package render

import (
	"context"
	"io/fs"

	"github.com/atollhq/atoll/fleet/render/fetch"
	"github.com/atollhq/atoll/fleet/render/importer"
	"github.com/atollhq/atoll/fleet/render/lockfile"
)

// RenderEach renders the apps of a repository in which others may fail.
func (r *Renderer) RenderEach(ctx context.Context, files fs.FS) importer.Outcome {
	return (&importTools{sources: fetch.Resolving(r.Remote, lockfile.Lock{}), renderer: *r}).check(ctx, files)
}
