package gateway

import (
	"context"
	"encoding/json"
	"runtime"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/hub/sites"
)

// workspace is the memory in which one site's desired state is put together and signed. With secrets that is tens of
// kilobytes for a response of a few hundred bytes.
//
// There are only a few workspaces. Requests beyond those wait without memory of their own, and the notifier counts them
// and slows down. In the scheduler's queue they would be invisible, and would pile up until the sites time out.
type workspace struct {
	reported []wire.AppStatus
	sealed   sites.Sealed
	signed   []byte
	changes  map[sites.SealedKey][]byte // to the stored secrets
}

// maxKeptBytes keeps the buffers of an unusually large site from staying.
const maxKeptBytes = 256 << 10

func newWorkspaces() chan *workspace {
	all := make(chan *workspace, max(16, 2*runtime.GOMAXPROCS(0))) // some wait for the database
	for range cap(all) {
		all <- &workspace{}
	}
	return all
}

// builder returns the document with which the hub answers a site. It may refer to the workspace.
type builder func(sites.State, *workspace) (any, error)

// compose returns a builder's document as JSON. No workspace is held while the hub waits for a commit or an uplink.
func (g *Gateway) compose(ctx context.Context, site string, build builder) ([]byte, error) {
	document, changes, err := g.inWorkspace(ctx, site, build)
	if len(changes) > 0 {
		if err := g.cfg.Sites.ChangeSealed(ctx, site, changes); err != nil && ctx.Err() == nil {
			g.cfg.Log.Warn("sealed secrets are not stored, and will be sealed again", "site", site, "err", err)
		}
	}
	return document, err
}

func (g *Gateway) inWorkspace(ctx context.Context, site string, build builder) ([]byte, map[sites.SealedKey][]byte, error) {
	var w *workspace
	select {
	case w = <-g.workspaces:
	case <-ctx.Done():
		return nil, nil, ctx.Err()
	}
	defer func() {
		if w.changes = nil; w.sealed.Size()+cap(w.signed) > maxKeptBytes {
			w = &workspace{}
		}
		g.workspaces <- w
	}()
	state, err := g.cfg.Sites.State(ctx, site) // only now: a release may have been halted during the wait
	if err != nil {
		return nil, nil, err
	}
	document, err := build(state, w)
	if err != nil {
		return nil, nil, err
	}
	encoded, err := json.Marshal(document)
	return encoded, w.changes, err
}
