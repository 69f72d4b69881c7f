package controller

import (
	"context"
	"errors"
	"time"

	"github.com/atollhq/atoll/internal/contract/volume/api"
	"github.com/atollhq/atoll/pkg/volume/catalog"
	"github.com/atollhq/atoll/pkg/volume/ext4"
	"github.com/atollhq/atoll/pkg/volume/placement"
	"github.com/atollhq/atoll/pkg/volume/report"
)

const growTimeout = time.Minute

// firstSize sizes a new automatic volume whose first pod is on node.
func firstSize(spec api.Spec, site report.Site, node string) int64 {
	if server, ok := site.Servers.Find(node); ok && spec.Tied {
		return placement.FirstSize(spec, placement.Servers{server})
	}
	return placement.FirstSize(spec, site.Servers)
}

// untie lets an automatic volume have copies once the site has the servers for them. Package claims then widens the
// node affinity.
func (l *siteLoop) untie(ctx context.Context, e catalog.Entry, site report.Site) error {
	if !e.Automatic || e.TiedTo != l.cfg.Node || e.Filling() || !placement.CanSpread(e.Record, site.Servers) {
		return nil
	}
	_, err := l.catalog.Update(ctx, e.ID, func(e *catalog.Entry) error {
		e.TiedTo = ""
		return nil
	})
	if err == nil {
		l.log.Info("volume gets copies on the other servers", "volume", e.ID)
	}
	return err
}

// grower enlarges the automatic volumes that this node owns. It has its own loop, because a file system's growth waits
// for the volume's writes.
type grower struct {
	*Controller
	filled map[string]int64 // by record ID, the size to which the file system was last asked to grow
}

func (g *grower) reconcile(ctx context.Context) {
	view := g.catalog.Cached()
	site, filled := g.observe(view), map[string]int64{}
	for _, e := range view.Entries {
		if !e.Automatic || e.Record.Owner != g.cfg.Node || e.Filling() || !site.Quorum {
			continue
		}
		size, err := g.grow(ctx, e, site)
		if err != nil && ctx.Err() == nil {
			g.log.Debug("volume has not grown yet", "volume", e.ID, "err", err)
			continue
		}
		filled[e.Record.ID] = size
	}
	g.filled = filled
}

func (g *grower) grow(ctx context.Context, e catalog.Entry, site report.Site) (size int64, err error) {
	ctx, cancel := context.WithTimeout(ctx, growTimeout)
	defer cancel()
	own := site.Nodes[g.cfg.Node].Volumes[e.Record.ID]
	if size = placement.NextSize(e.Record, own.Usage, site.Servers); size > e.Record.Size {
		if size, err = g.Grow(ctx, e.ID, size); err != nil {
			return 0, err
		}
		g.log.Info("volume has grown with its data", "volume", e.ID, "bytes", size)
	}
	if own.FileSystemBytes == 0 || g.filled[e.Record.ID] == size { // a mount grows the file system too
		return size, nil
	}
	unlock, _ := g.locks.try(e.ID)
	if unlock == nil {
		return 0, api.ErrInUse
	}
	defer unlock()
	if _, err = g.replicator.Expand(ctx, e.Record.ID, size); errors.Is(err, ext4.ErrNotOnline) {
		g.ungrown.Store(e.ID, true)
		return size, nil
	}
	return size, err
}
