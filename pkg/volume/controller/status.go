package controller

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"k8s.io/apimachinery/pkg/labels"

	"github.com/atollhq/atoll/internal/contract/volume/api"
	"github.com/atollhq/atoll/internal/prose"
	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/pkg/volume/catalog"
	"github.com/atollhq/atoll/pkg/volume/claims"
	"github.com/atollhq/atoll/pkg/volume/report"
)

const (
	// newFor is how long a new volume may take to open before that is a problem.
	newFor = 20 * time.Second
	// settleWithin is how long an upgrade waits for a copy that makes no progress. The upgrade may be what mends it.
	settleWithin = 5 * time.Minute
)

func problemOf(v api.Volume) error {
	return remedy.Wrap(fmt.Errorf("volume %s is %s: %s", report.NameOf(v), v.State, v.Problem.Cause), "%s", v.Problem.Remedy)
}

func shortageOf(v api.Volume) error {
	return remedy.Wrap(fmt.Errorf("volume %s is %s (%d%% used)", report.NameOf(v), v.Shortage.Cause, v.UsedPercent), "%s", v.Shortage.Remedy)
}

// Problems is for `atoll status`. Volumes with the same cause make one problem.
func (c *Controller) Problems() (out []error) {
	if !c.Active() {
		return nil
	}
	c.mu.Lock()
	for _, key := range slices.Sorted(maps.Keys(c.problems)) {
		out = append(out, c.problems[key])
	}
	c.mu.Unlock()
	if err := c.replicator.State().Problem.Err(); err != nil {
		out = append(out, fmt.Errorf("replicated volumes: %w", err))
	}
	view := c.catalog.Cached()
	out = append(out, view.Unreadable...)
	volumes := c.describe(view, view.Entries...)
	for _, v := range volumes {
		if v.Full && v.Claim != "" {
			out = append(out, shortageOf(v))
		}
		if p := v.ResizeFailure; p != nil {
			out = append(out, remedy.Wrap(fmt.Errorf("volume %s %s", report.NameOf(v), p.Cause), "%s", p.Remedy))
		}
	}
	volumes = slices.DeleteFunc(volumes, func(v api.Volume) bool {
		return v.Problem == nil || time.Since(v.Created).Abs() < newFor
	})
	for _, state := range []api.State{api.Unavailable, api.Filling, api.Degraded} {
		for i, v := range volumes {
			alike := func(o api.Volume) bool { return o.State == v.State && *o.Problem == *v.Problem }
			if v.State != state || slices.ContainsFunc(volumes[:i], alike) {
				continue
			}
			err := problemOf(v)
			var names []string
			for _, o := range volumes {
				if alike(o) {
					names = append(names, report.NameOf(o))
				}
			}
			if len(names) > 1 {
				err = remedy.Wrap(fmt.Errorf("volumes %s are %s: %s", strings.Join(names, ", "), v.State, v.Problem.Cause), "%s", v.Problem.Remedy)
			}
			out = append(out, err)
		}
	}
	return out
}

// Notes is for `atoll status`: what works, and may need a person one day.
func (c *Controller) Notes() (out []error) {
	if !c.Active() {
		return nil
	}
	view, state := c.catalog.Cached(), c.replicator.State()
	for _, v := range c.describe(view, view.Entries...) {
		if v.Shortage != nil && (!v.Full || v.Claim == "") {
			out = append(out, shortageOf(v))
		}
	}
	for _, id := range slices.Sorted(maps.Keys(state.Volumes)) {
		if own := state.Volumes[id].Copy; own != nil && orphaned(view, id) {
			out = append(out, remedy.Wrap(fmt.Errorf("the copy %s (%s) belongs to no volume, as after a reset or a restore", c.copyDir(id), prose.Bytes(own.UsedBytes)),
				"if nobody needs its data, run `atoll volume delete %s`", id))
		}
	}
	if err := state.Unprotected.Err(); err != nil {
		out = append(out, err)
	}
	if state.Outdated {
		out = append(out, remedy.Wrap(errors.New("the replicator of the previous release still serves the volumes that are mounted here"),
			"nothing: it is replaced when none is mounted, at the latest by a reboot"))
	}
	return out
}

func orphaned(view catalog.View, recordID string) bool {
	e, _ := view.Find(catalog.VolumeID(recordID))
	return len(view.Unreadable) == 0 && e.Record.ID != recordID &&
		!slices.ContainsFunc(view.Tombstones, func(t catalog.Tombstone) bool { return t.RecordID == recordID })
}

// Inspect is List with reports that are asked for now.
func (c *Controller) Inspect(ctx context.Context) ([]api.Volume, error) {
	if view, err := c.catalog.View(ctx); err == nil && len(view.Entries) > 0 {
		c.refresh(ctx)
	}
	return c.List(ctx)
}

// Discard deletes what Kubernetes no longer knows: a volume without a PersistentVolume, or orphaned copies by their name.
func (c *Controller) Discard(ctx context.Context, id string) error {
	e, err := c.catalog.Read(ctx, id)
	if errors.Is(err, api.ErrNotFound) {
		return c.discardOrphan(ctx, id, err)
	} else if err != nil {
		return err
	}
	if e.Snapshot || e.Provisional {
		return remedy.Wrap(api.Errorf(api.ErrInUse, "volume %s belongs to a snapshot or to a pending claim", id), "delete that object")
	}
	volumes, _ := c.objects.Volumes.List(labels.Everything()) // a cache
	for _, pv := range volumes {
		if claims.Handle(pv) == id {
			return remedy.Wrap(api.Errorf(api.ErrInUse, "the PersistentVolume %s names this volume", pv.Name), "delete its claim, and then the PersistentVolume if its policy is Retain")
		}
	}
	return c.Delete(ctx, id)
}

func (c *Controller) discardOrphan(ctx context.Context, recordID string, notFound error) error {
	c.refresh(ctx)
	if e, err := c.catalog.Read(ctx, catalog.VolumeID(recordID)); err == nil && e.Record.ID == recordID {
		return api.Errorf(api.ErrInUse, "%s names the copies of volume %s", recordID, e.ID)
	} else if err != nil && !errors.Is(err, api.ErrNotFound) {
		return err
	}
	site := c.observe(c.catalog.Cached())
	for _, node := range site.Nodes {
		if node.Volumes[recordID].Copy != nil {
			return c.catalog.Bury(ctx, recordID, site.Servers.Names())
		}
	}
	return notFound
}

// behind names a copy on a live server that is not current, and says whether it is being brought up to date.
func behind(view catalog.View, site report.Site) (reason string, syncing bool) {
	for _, e := range view.Entries {
		for _, c := range site.Describe(e, "", "").Copies {
			if c.State != api.Current && site.Servers.Up(c.Node) && !syncing {
				reason, syncing = fmt.Sprintf("the copy of volume %s on %s is not current yet", e.ID, c.Node), c.State == api.Syncing
			}
		}
	}
	return reason, syncing
}

func (c *Controller) noteUnsettled(view catalog.View, site report.Site) {
	reason, syncing := behind(view, site)
	c.mu.Lock()
	defer c.mu.Unlock()
	if reason == "" {
		c.unsettled = time.Time{}
	} else if syncing || c.unsettled.IsZero() {
		c.unsettled = time.Now()
	}
}

// UpgradeGate says why the next server should not be upgraded yet, or returns "". An upgrade restarts the replicator of a
// server without mounted volumes, which would take the second copy from a volume that has only two.
func (c *Controller) UpgradeGate(ctx context.Context) string {
	view := c.catalog.Cached()
	if len(view.Entries) == 0 {
		return ""
	}
	c.refresh(ctx)
	reason, _ := behind(view, c.observe(view))
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.unsettled.IsZero() && time.Since(c.unsettled) > settleWithin {
		return ""
	}
	return reason
}
