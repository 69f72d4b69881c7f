package parent

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"reflect"
	"slices"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/hubapi/regionapi"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/hub/rollout"
	"github.com/atollhq/atoll/fleet/hub/rollout/assignment"
	"github.com/atollhq/atoll/fleet/internal/statustext"
	"github.com/atollhq/atoll/internal/loop"
	"github.com/atollhq/atoll/internal/prose"
)

// reconcile carries out decide: holds first, then turns, and only then the orders that follow from both.
func (p *Parent) reconcile(ctx context.Context) error {
	rollouts, ok := p.cfg.Rollouts()
	if !ok {
		return nil
	}
	regions, _ := p.snapshot()
	if len(regions) == 0 {
		rollouts = nil // a hub without regions must not pay for them
	}
	all := releasesOf(rollouts, func(name string) string { return p.cfg.Catalog.Get(name).Commit })
	if len(all.Unconverted()) > 0 || (all.Newest() != "" && all.commitOf(all.Newest()) == "") {
		return nil // the hub is starting, and an order without its stops would lift them
	}
	stored := make([]map[string]turn, len(regions))
	for i := range regions {
		stored[i], regions[i].Turns = regions[i].Turns, maps.Clone(regions[i].Turns)
	}
	var ownDone map[string]bool
	p.update(func() { ownDone = maps.Clone(p.ownDone) })
	next := decide(all, regions, ownDone)

	var errs []error
	for _, name := range slices.Sorted(maps.Keys(next.holds)) {
		errs = append(errs, p.cfg.Hold(ctx, name, next.holds[name]))
	}
	for i := range regions {
		if r := p.find(regions[i].Name); r != nil && regions[i].joined() {
			errs = append(errs, p.issue(ctx, all, r, &regions[i], !maps.Equal(stored[i], regions[i].Turns)))
		}
	}
	changed := false
	p.update(func() {
		changed, p.verdicts = !reflect.DeepEqual(p.verdicts, next.verdicts), next.verdicts
		if changed {
			maps.DeleteFunc(p.ownDone, func(name string, _ bool) bool {
				return name < all.Newest() && next.verdicts[name].state == ""
			})
		}
	})
	if changed {
		p.cfg.Changed()
	}
	return errors.Join(errs...)
}

// issue hands a region's order to its follower. decided is the copy of the region that decide has worked on.
func (p *Parent) issue(ctx context.Context, all releases, r, decided *region, newTurns bool) (err error) {
	if newTurns {
		if err := p.edit(ctx, r, func(rec *record) error { rec.Turns = decided.Turns; return nil }); err != nil {
			return err
		}
	}
	order := orderFor(all, decided)
	order.Hosts = p.cfg.Hosts
	if order.Images, err = p.imagesOf(ctx, order.Release); err != nil {
		return err
	}
	if !reflect.DeepEqual(order, decided.order) {
		p.update(func() { r.order = order })
		loop.Wake(r.wakes)
	}
	return nil
}

// pinnedImages caches the digests of the releases that regions are fetching.
type pinnedImages map[regionapi.Release]map[string]wire.Digest

// imagesOf leaves out a reference for which apps have different digests.
func (p *Parent) imagesOf(ctx context.Context, rel regionapi.Release) (map[string]wire.Digest, error) {
	if digests, ok := p.pinned[rel]; ok || rel.Name == "" {
		return digests, nil
	}
	images, err := p.cfg.Images(ctx, rel.Name)
	if err != nil {
		return nil, err
	}
	digests, seen := map[string]wire.Digest{}, map[string]bool{}
	for _, image := range images { // several teams may have the same digest
		if !seen[image.Reference] {
			digests[image.Reference] = image.Digest
		} else if digests[image.Reference] != image.Digest {
			delete(digests, image.Reference)
		}
		seen[image.Reference] = true
	}
	if p.pinned == nil || len(p.pinned) > 8 {
		p.pinned = pinnedImages{}
	}
	p.pinned[rel] = digests
	return digests, nil
}

// verdictOn returns how far the regions are with a rollout. ok is false for a hub without regions.
func (p *Parent) verdictOn(ctx context.Context, name string) (v verdict, ok bool, err error) {
	var loaded, known bool
	p.update(func() {
		loaded, ok = p.regions != nil, len(p.regions) > 0
		v, known = p.verdicts[name]
	})
	if !loaded { // the rollout controller starts at the same time, and must not approve a release meanwhile
		records, err := p.records(ctx)
		if err != nil {
			return verdict{}, false, err
		}
		ok, known = len(records) > 0, false
	}
	if !known {
		v = verdict{state: api.RolloutRunning, message: "waits for the regions"}
	}
	return v, ok, nil
}

// Extend implements rolloutctl.Regions.
func (p *Parent) Extend(ctx context.Context, r *assignment.Rollout, step *assignment.Step) error {
	v, ok, err := p.verdictOn(ctx, r.Name)
	if !ok || err != nil {
		return err
	}
	st, ownDone := &step.Status, false
	p.update(func() {
		if st.State == rollout.Done && p.ownDone != nil && !p.ownDone[r.Name] {
			p.ownDone[r.Name] = true
			loop.Wake(p.wakes)
		}
		ownDone = p.ownDone[r.Name]
	})
	extend(r, st, v, ownDone)
	if st.State == rollout.Halted { // package assignment ends the halt once these apps are replaced
		step.FailedApps = slices.Compact(slices.Sorted(slices.Values(slices.Concat(step.FailedApps, v.failedApps))))
	}
	return nil
}

// extend turns the status of a rollout at the hub's own sites into that of the whole fleet.
func extend(r *assignment.Rollout, st *rollout.Status, v verdict, ownDone bool) {
	own := st.Totals
	t := api.SiteCounts{Sites: own.Sites, Healthy: own.Healthy, Changing: own.Changing + own.Waiting, Failed: own.Failed + own.RolledBack, Unreachable: own.Unreachable}
	for _, w := range v.waves {
		t = sum(t, w.SiteCounts)
	}
	halt, byHub := statustext.HubHalt(r.Spec.Reason, r.SteeredBy)
	byRegion := r.Spec.Hold && byHub && halt.InRegion()
	switch {
	case byRegion && st.State != rollout.Undone: // also after the rollout was done, when late sites fail
		st.State, st.Message = rollout.Halted, r.Spec.Reason
	case st.State == rollout.Done && r.Status.State != rollout.Done && v.state != api.RolloutDone:
		st.State, st.Message = rollout.State(v.state), v.message
	case st.State == rollout.Done:
		st.Message = fmt.Sprintf("%s: %d healthy, %d changing, %d failed, %d offline",
			statustext.Done(r.Spec.Hold), t.Healthy, t.Changing+t.Waiting, failures(t), t.Unreachable)
	case st.State == rollout.Undone:
		st.Message = fmt.Sprintf("undone: %d of %s %s back", t.Healthy, prose.Count(t.Sites, "site"), prose.Pick(t.Sites, "is", "are"))
	case st.State == rollout.Held && (ownDone || own.Sites == 0) && len(v.waves) > 0:
		st.Message = "held in " + v.waves[v.wave].Name
	}
	if n := len(st.Waves); ownDone && n > 0 && len(r.Status.Waves) == n && !r.Status.Waves[n-1].Ended.IsZero() {
		st.Waves[n-1].Ended = r.Status.Waves[n-1].Ended // every decision ends the last wave anew
	}
	if st.State == r.Status.State && !r.Status.Since.IsZero() {
		st.Since = r.Status.Since
	}
}

// AddWaves implements rolloutctl.Regions.
func (p *Parent) AddWaves(name string, st *api.RolloutStatus) {
	p.mu.Lock()
	defer p.mu.Unlock()
	v := p.verdicts[name]
	if len(p.regions) == 0 || len(v.waves) == 0 {
		return
	}
	if p.ownDone[name] || st.Totals.Sites == 0 {
		st.Wave = len(st.Waves) + v.wave
	}
	for _, w := range v.waves {
		st.Waves, st.Totals, st.Failures = append(st.Waves, w), sum(st.Totals, w.SiteCounts), st.Failures+failures(w.SiteCounts)
	}
}
