package hub

import (
	"context"
	"io"
	"io/fs"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/sites"
)

// Sites are the rows of the hub.
func (h *Hub) Sites() *sites.Store { return h.sites }

// Pushed is what follows when a commit was accepted.
func (h *Hub) Pushed(ctx context.Context, commit string, out io.Writer) error {
	return h.parts.releases.Publish(ctx, DefaultSource, commit, "ann", out)
}

// StartAsAnother looks at all sites again as after a start of the hub, with a program that makes something else of the same commits.
func (h *Hub) StartAsAnother(ctx context.Context, change func(fs.FS) fs.FS) error {
	r := h.parts.releases
	client := h.parts.objects
	r.mu.Lock()
	before := r.trees
	r.trees = otherTrees{before, change}
	r.mu.Unlock()
	defer func() {
		r.mu.Lock()
		r.trees = before
		r.mu.Unlock()
	}()
	if err := r.load(ctx, client); err != nil {
		return err
	}
	r.sitesChanged()
	return r.catchUp(ctx, client)
}

type otherTrees struct {
	repositories
	change func(fs.FS) fs.FS
}

// Tree implements repositories.
func (o otherTrees) Tree(ctx context.Context, source *api.Source, commit string) (fs.FS, error) {
	tree, err := o.repositories.Tree(ctx, source, commit)
	if err != nil {
		return nil, err
	}
	return o.change(tree), nil
}

// HoldReleases keeps anything from being released or told, as a push does while it is published, until the function is called that it returns.
func (h *Hub) HoldReleases() (release func()) {
	h.parts.releases.mu.Lock()
	return h.parts.releases.mu.Unlock
}
