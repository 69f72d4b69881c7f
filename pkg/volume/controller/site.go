package controller

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/atollhq/atoll/internal/contract/volume/api"
	"github.com/atollhq/atoll/internal/prose"
	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/pkg/volume/catalog"
	"github.com/atollhq/atoll/pkg/volume/placement"
	"github.com/atollhq/atoll/pkg/volume/record"
	"github.com/atollhq/atoll/pkg/volume/report"
)

// MaxVolumes limits the volumes and snapshots of a site: each costs memory and a connection on every server.
const MaxVolumes = 256

// List implements api.Site.
func (c *Controller) List(ctx context.Context) ([]api.Volume, error) {
	view, err := c.catalog.View(ctx)
	if err != nil {
		return nil, err
	}
	return c.describe(view, view.Entries...), nil
}

func (c *Controller) describe(view catalog.View, entries ...catalog.Entry) (volumes []api.Volume) {
	if len(entries) == 0 {
		return nil
	}
	site, claimed := c.observe(view), c.objects.Claimed()
	for _, e := range entries {
		v := site.Describe(e, claimed[e.ID].Namespace, claimed[e.ID].Name)
		v.ResizeFailure = c.objects.ResizeFailure(v.Namespace, v.Claim)
		if v.Shortage != nil && v.ResizeFailure != nil { // the user has asked for more already
			v.Shortage = &api.Problem{Cause: v.Shortage.Cause, Remedy: "delete data, or complete the resize: " + v.ResizeFailure.Remedy}
		}
		volumes = append(volumes, v)
	}
	return volumes
}

// Get implements api.Site.
func (c *Controller) Get(ctx context.Context, id string) (api.Volume, error) {
	e, err := c.find(ctx, id)
	if err != nil {
		return api.Volume{}, err
	}
	return c.describe(c.catalog.Cached(), e)[0], nil
}

// find prefers the cache, which works without quorum, but never calls a volume missing on its word.
func (c *Controller) find(ctx context.Context, id string) (catalog.Entry, error) {
	view, err := c.catalog.View(ctx)
	if e, ok := view.Find(id); ok || err != nil {
		return e, err
	}
	return c.catalog.Read(ctx, id)
}

// Create implements api.Site.
func (c *Controller) Create(ctx context.Context, spec api.Spec) (api.Volume, error) {
	return c.create(ctx, spec, c.cfg.Node, false)
}

// Provision implements claims.Volumes.
func (c *Controller) Provision(ctx context.Context, spec api.Spec, node string) (api.Volume, error) {
	return c.create(ctx, spec, cmp.Or(node, c.cfg.Node), true)
}

func (c *Controller) create(ctx context.Context, spec api.Spec, owner string, provisional bool) (v api.Volume, err error) {
	if err := api.CheckID(spec.ID); err != nil {
		return v, err
	}
	if spec.SizeBytes != 0 || spec.Source == nil || spec.Source.Volume == "" {
		if spec.SizeBytes, err = api.RoundSize(spec.SizeBytes); err != nil {
			return v, err
		}
	}
	c.admitting.Lock()
	defer c.admitting.Unlock()
	e, err := c.catalog.Read(ctx, spec.ID)
	if errors.Is(err, api.ErrNotFound) {
		if len(c.catalog.Cached().Entries) >= MaxVolumes {
			return v, remedy.Wrap(api.Errorf(api.ErrNoSpace, "the site has %d replicated volumes and snapshots, which is the limit", MaxVolumes), "delete some")
		}
		if e, err = c.admit(ctx, spec, owner); err == nil {
			e.Provisional, e.Automatic = provisional, spec.Automatic
			if e, err = c.catalog.Create(ctx, e); err == nil {
				c.log.Info("volume created", "volume", e.ID, "bytes", e.Record.Size, "nodes", e.Record.Nodes)
			}
		}
	}
	if err != nil {
		return v, err
	}
	sameSource := e.Source == spec.Source || (e.Source != nil && spec.Source != nil && *e.Source == *spec.Source)
	if !sameSource || e.Snapshot != spec.Snapshot || (spec.SizeBytes != 0 && !spec.Snapshot && !spec.Automatic && e.Record.Size != spec.SizeBytes) {
		return v, api.Errorf(api.ErrConflict, "volume %s exists, with another size or source", spec.ID)
	}
	return c.describe(c.catalog.Cached(), e)[0], nil
}

// admit returns the entry of a new volume if the servers have room for it.
func (c *Controller) admit(ctx context.Context, spec api.Spec, owner string) (e catalog.Entry, err error) {
	spec.Tied = spec.Tied || (spec.Automatic && !placement.Replicates(c.observe(c.catalog.Cached()).Servers))
	switch source := spec.Source; {
	case source == nil && spec.Snapshot, source != nil && (source.Volume == "") == (source.Kind == ""):
		return e, api.Errorf(api.ErrInvalid, "the source of volume %s must name either a volume or a kind of content", spec.ID)
	case source != nil && source.Volume != "":
		from, err := c.catalog.Read(ctx, source.Volume)
		if err != nil {
			return e, fmt.Errorf("find the source: %w", err)
		}
		if spec.SizeBytes != 0 && spec.SizeBytes < from.Record.Size && !spec.Snapshot && !spec.Automatic {
			return e, remedy.Wrap(api.Errorf(api.ErrSize, "the volume is to have %s, and its source has %s", prose.Bytes(spec.SizeBytes), prose.Bytes(from.Record.Size)),
				"request at least %d bytes", from.Record.Size)
		}
		spec.LeastBytes = from.Record.Size
		if spec.SizeBytes = max(spec.SizeBytes, from.Record.Size); !spec.Tied {
			owner = from.Record.Owner
		}
	}
	c.refresh(ctx)
	// The old copies of a volume that is being reset will not grow any more.
	view := c.catalog.Cached()
	view.Entries = slices.DeleteFunc(slices.Clone(view.Entries), func(e catalog.Entry) bool { return e.ID == spec.ID })
	site := c.observe(view)
	if spec.Automatic {
		if spec.Source == nil && site.Nodes[owner].NoDriver {
			return e, api.ErrNoDriver
		}
		spec.SizeBytes = firstSize(spec, site, owner)
	}
	e = catalog.Entry{ID: spec.ID, Created: time.Now().UTC(), Snapshot: spec.Snapshot, Source: spec.Source, Record: record.Record{Size: spec.SizeBytes}}
	choose := placement.Initial
	if spec.Tied {
		choose = placement.Sole
	}
	nodes, err := choose(site.Servers, owner, site.Nodes.NeedBytes(e, view))
	if err != nil {
		return e, err
	}
	if spec.Tied {
		e.TiedTo = nodes[0]
	}
	e.Record, err = record.New(spec.ID+"."+rand.Text()[:8], spec.SizeBytes, nodes[0], nodes, spec.AllowOneCopy)
	return e, err
}

// Provisional implements claims.Volumes.
func (c *Controller) Provisional() (ids []string) {
	for _, e := range c.catalog.Cached().Entries {
		if e.Provisional {
			ids = append(ids, e.ID)
		}
	}
	return ids
}

// Keep implements claims.Volumes.
func (c *Controller) Keep(ctx context.Context, id string) error {
	_, err := c.catalog.Update(ctx, id, func(e *catalog.Entry) error {
		e.Provisional = false
		return nil
	})
	return err
}

// Grow implements csi.Volumes.
func (c *Controller) Grow(ctx context.Context, id string, sizeBytes int64) (int64, error) {
	sizeBytes, err := api.RoundSize(sizeBytes)
	if err != nil {
		return 0, err
	}
	c.admitting.Lock()
	defer c.admitting.Unlock()
	c.refresh(ctx)
	e, err := c.catalog.Update(ctx, id, func(e *catalog.Entry) (err error) {
		if e.Snapshot {
			return api.Errorf(api.ErrInvalid, "%s is a snapshot and cannot grow", id)
		}
		if err = placement.CheckGrowth(e.Record, c.observe(c.catalog.Cached()).Servers, sizeBytes); err == nil {
			e.Record, err = e.Record.Grow(sizeBytes)
		}
		return err
	})
	return e.Record.Size, err
}

// Delete implements api.Site.
func (c *Controller) Delete(ctx context.Context, id string) error {
	servers := c.observe(c.catalog.Cached()).Servers
	found := false
	err := c.catalog.Delete(ctx, id, servers.Names(), func(e catalog.Entry) error {
		found = true
		for _, other := range c.catalog.Cached().Entries {
			if other.Filling() && other.Source.Volume == id {
				return api.Errorf(api.ErrInUse, "volume %s is still being filled from %s", other.ID, id)
			}
		}
		return checkUnmounted(e, servers)
	})
	if err == nil && found {
		c.log.Info("volume deleted", "volume", id)
	}
	return err
}

func checkUnmounted(e catalog.Entry, servers placement.Servers) error {
	if e.Mounted && servers.Up(e.Record.Owner) {
		return remedy.Wrap(api.Errorf(api.ErrInUse, "volume %s is mounted on node %s", e.ID, e.Record.Owner), "stop the pods that use it")
	}
	return nil
}

// Reset implements api.Site.
func (c *Controller) Reset(ctx context.Context, id string, source *api.Source) error {
	c.admitting.Lock()
	defer c.admitting.Unlock()
	old, err := c.catalog.Read(ctx, id)
	if err != nil {
		return err
	}
	// A tied volume gets another server only if its own has left the site. Package claims then moves the node affinity.
	fresh, err := c.admit(ctx, api.Spec{
		ID: id, SizeBytes: old.Record.Size, Snapshot: old.Snapshot, Source: source, AllowOneCopy: old.Record.AllowAlone, Tied: old.TiedTo != "",
	}, cmp.Or(old.TiedTo, c.cfg.Node))
	if err != nil {
		return err
	}
	site := c.observe(c.catalog.Cached())
	_, err = c.catalog.Update(ctx, id, func(e *catalog.Entry) error {
		// Mounted is also set while a pod waits for a volume that cannot be opened.
		owner, answers := site.Nodes[e.Record.Owner]
		if err := checkUnmounted(*e, site.Servers); err != nil && (!answers || owner.Volumes[e.Record.ID].Attachment != "") {
			return err
		}
		if e.Record.ID != old.Record.ID {
			return fmt.Errorf("reset volume %s: %w", id, record.ErrConflict)
		}
		fresh.Provisional, fresh.Automatic = e.Provisional, e.Automatic
		*e = fresh
		return nil
	})
	if err != nil {
		return err
	}
	c.log.Warn("volume reset", "volume", id, "former", old.Record.ID)
	return nil
}

// Recover lets a volume without a current copy go on with the newest copy in reach, and returns its node.
func (c *Controller) Recover(ctx context.Context, id string) (node string, err error) {
	c.refresh(ctx)
	site := c.observe(c.catalog.Cached())
	_, err = c.catalog.Update(ctx, id, func(e *catalog.Entry) error {
		found := site.Nodes.Marks(e.Record)
		_, missing := e.Record.Sources(found)
		if missing == nil || site.Describe(*e, "", "").State != api.Unavailable {
			return remedy.Wrap(errors.New("the volume has a current copy and needs no recovery"), "`atoll volume list` shows what it waits for, if anything")
		}
		var ok bool
		if node, ok = report.BestCopy(found); !ok {
			return remedy.Wrap(errors.New("no server in reach has a whole copy of the volume"), "restore a backup, or start empty with `atoll volume reset`")
		}
		placed, err := e.Record.Place(node)
		if err != nil {
			return err
		}
		e.Record, _ = placed.Recover(node, found[node]) // BestCopy has excluded the copies that Recover refuses
		if e.Mounted = false; e.TiedTo != "" {          // the server has been renamed
			e.TiedTo = node
		}
		return nil
	})
	if err == nil {
		c.log.Warn("volume goes on with an older copy", "volume", id, "node", node)
	}
	return node, err
}

// Repair asks for a file system check that accepts every fix, before the volume is next mounted.
func (c *Controller) Repair(ctx context.Context, id string) error {
	_, err := c.catalog.Update(ctx, id, func(e *catalog.Entry) error {
		e.Repair = true
		return nil
	})
	return err
}

// Scrub verifies and repairs all copies of a volume that this node owns, and returns when that is done.
func (c *Controller) Scrub(ctx context.Context, id string) error {
	e, err := c.find(ctx, id)
	if err != nil {
		return err
	}
	switch v := c.describe(c.catalog.Cached(), e)[0]; {
	case v.State == api.Unavailable:
		return problemOf(v)
	case v.Owner != c.cfg.Node:
		return remedy.Wrap(fmt.Errorf("volume %s is served by %s", report.NameOf(v), v.Owner), "run this command on %s", v.Owner)
	}
	return c.replicator.Scrub(ctx, e.Record.ID)
}

func (c *Controller) resolve(ctx context.Context, claim api.Claim) (*api.Source, int64, error) {
	c.mu.Lock()
	resolvers := c.resolvers
	c.mu.Unlock()
	for _, resolve := range resolvers {
		if source, size, err := resolve(ctx, claim); source != nil || err != nil {
			return source, size, err
		}
	}
	return nil, 0, nil
}
