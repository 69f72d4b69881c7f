package hub

import (
	"context"
	"io"
	"io/fs"
	"time"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/hub/release"
	"github.com/atollhq/atoll/fleet/hub/route"
	"github.com/atollhq/atoll/fleet/hub/sites"
	"github.com/atollhq/atoll/internal/run"
)

// Sites are the rows of the hub.
func (h *Hub) Sites() *sites.Store { return h.sites }

// Components returns the state of everything that runs in the hub.
func (h *Hub) Components() []run.Status { return h.group.Status() }

// Pushed is what follows when a commit was accepted.
func (h *Hub) Pushed(ctx context.Context, commit string, out io.Writer) error {
	return h.parts.releases.Publish(ctx, DefaultSource, commit, out)
}

type otherTrees struct {
	release.Repositories
	change func(fs.FS) fs.FS
}

// Tree implements release.Repositories.
func (o otherTrees) Tree(ctx context.Context, source *api.Source, commit string) (fs.FS, error) {
	tree, err := o.Repositories.Tree(ctx, source, commit)
	if err != nil {
		return nil, err
	}
	return o.change(tree), nil
}

// StartAsAnother looks at all sites again as after a start of the hub, with a program that makes something else of the same commits.
func (h *Hub) StartAsAnother(ctx context.Context, change func(fs.FS) fs.FS) error {
	defer h.HoldReleases()()
	cfg := h.releaseConfig(h.parts, otherTrees{h.parts.sources, change})
	cfg.Controller = h.parts.rollouts
	return release.NewPublisher(cfg).Resync(ctx)
}

// HoldReleases keeps anything from being released or told, as a push does while it is published, until the function is called that it returns.
func (h *Hub) HoldReleases() (unlock func()) { return h.parts.desired.Lock().Unlock }

// Routes returns the hub's routes outside the Kubernetes API.
func (h *Hub) Routes() *route.Table { return h.parts.routes }

// CollectFetched is release.Publisher.CollectFetched.
func (h *Hub) CollectFetched(ctx context.Context, now time.Time, newest int) (int, error) {
	return h.parts.releases.CollectFetched(ctx, now, newest)
}

// ReadBundle reads from the content store.
func (h *Hub) ReadBundle(d wire.Digest) ([]byte, error) { return h.parts.blobs.Read(d) }
