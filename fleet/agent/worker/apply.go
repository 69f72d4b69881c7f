package worker

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	ssautils "github.com/fluxcd/pkg/ssa/utils"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"

	"github.com/atollhq/atoll/fleet/agent/apply"
	"github.com/atollhq/atoll/fleet/agent/cluster"
	"github.com/atollhq/atoll/fleet/agent/records"
	"github.com/atollhq/atoll/fleet/agent/releases"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/link/content"
)

// applyAll applies a release in full, and deletes the objects that have left the app. The inventory is written before
// and after, so that a crash loses track of no object.
func (w *Worker) applyAll(ctx context.Context, a wire.App, b *wire.Bundle, key string, why records.Purpose, s *appState) error {
	if a.Unfit != "" {
		return errors.New(a.Unfit)
	}
	if err := b.Supported(); err != nil {
		return err
	}
	hidden, err := releases.SecretsOf(w.cfg.Identity, a, b)
	if err != nil {
		return err
	}
	in := &releases.Input{App: a, Key: key, Bundle: b, Hidden: hidden}
	// This apply may stop halfway, or at a failed hook. The previous release then no longer counts as applied, so that
	// a rollback applies it from the start.
	if s.done != key {
		s.done, s.repairs, s.replaced, s.metricWarnings = "", nil, nil, nil
		s.startup = startup{}
	}
	if err := w.actFor(ctx, b, s); err != nil {
		return err
	}
	err = w.applyRelease(ctx, in, why, s)
	return releases.Redacted(err, in.Hidden)
}

func (w *Worker) applyObjects(ctx context.Context, in *releases.Input, rel *releases.Release, s *appState) error {
	a, b, key, objects := in.App, in.Bundle, in.Key, rel.Unstructured()
	rules := rel.Rules(w.c, b.Health)
	if s.placement.reason == asStandIn {
		objects, rules = slices.DeleteFunc(objects, runsOnce), slices.DeleteFunc(rules, judgesJob)
	}
	s.placement.redoesJobs = s.tentative() && slices.ContainsFunc(objects, runsOnce)
	w.c.Place(objects)
	inv, revision, err := records.ReadInventory(ctx, w.cfg.KV, a.Name)
	if err != nil {
		return err
	}
	if inv.Epoch > w.epoch {
		return records.ErrDeposed
	}
	if inv.Lost {
		w.log.Warn("the inventory of an app is damaged and is made anew; what left the app in this release is not deleted", "app", a.Name)
	}
	var now []cluster.Ref
	sources := map[cluster.Ref]*unstructured.Unstructured{}
	for _, o := range objects {
		now = append(now, cluster.RefOf(o))
	}
	old := inv
	old.PassTo(b.Team)
	old.Objects = rel.WithoutHooks(w.c, slices.Clone(old.Objects), now)
	write := inv.Want != key || inv.Epoch != w.epoch || len(inv.Objects) != len(now) || len(cluster.Union(inv.Objects, now)) != len(now)
	if write {
		if err := checkReach(ctx, s.c, objects...); err != nil {
			return err
		}
		inv = records.Inventory{App: a.Name, Objects: cluster.Union(old.Objects, now), Guards: b.Guards, Epoch: w.epoch, Team: b.Team, Spared: old.Spared}
		// The same release is applied again, so it still counts as applied in full.
		if old.Want == key {
			inv.Bundle, inv.Want, inv.Held = old.Bundle, old.Want, old.Held
		}
		if revision, err = records.WriteInventory(ctx, w.cfg.KV, inv, revision); err != nil {
			return err
		}
	}
	s.mu.Lock()
	clear(s.dirty)
	// Another app may change a ConfigMap or Secret during this apply. The readers are registered first, so that such a
	// change is not missed.
	s.reads = foreignReads(b, objects)
	s.mu.Unlock()
	var returning []cluster.Ref
	// A rollback may bring back a Secret that the change had deleted. No pod can have started without an object that it
	// requires, so that return must not restart a database.
	if s.placement.undoes != nil {
		returning = apply.Required(objects)
	}
	changedConfig, err := apply.MarkChanges(ctx, s.c, objects, old.Want != key, len(old.Objects) > 0 && !old.Removed, returning)
	if err != nil {
		return err
	}
	if err := apply.StampWorkloads(ctx, s.c, objects, b.KeepPods); err != nil {
		return err
	}
	if err := apply.KeepRunningImages(ctx, s.c, objects, b.Images); err != nil {
		return err
	}
	remarks, err := w.prepareGuard(ctx, rel, objects, s)
	if err != nil {
		return err
	}
	unnoted, err := apply.SetTimeZones(ctx, s.c, objects, in.TimeZone())
	if err != nil {
		return err
	}
	remarks = append(remarks, unnoted...)
	for _, o := range objects {
		sources[cluster.RefOf(o).Same()] = o.DeepCopy()
	}
	w.watch.Follow(a.Name, now)
	guards := recreationGuards(w.depot.Store, w.depot.Current().Apps, a, w.withFailedGuards(b.Guards, s), s.trial)
	s.inUse = old.Spared
	s.succession, err = w.planSuccession(ctx, old.Objects, now, key, s.trial)
	if err != nil {
		return err
	}
	due := slices.DeleteFunc(slices.Clone(objects), s.succession.holds)
	if err := completePastJobs(ctx, due, s); err != nil {
		return err
	}
	did, err := apply.Objects(ctx, s.c, due, apply.Policy{Guards: guards, KeepData: s.keepsData(), Restores: s.restores(key), Pruned: sync.OnceValues(func() ([]cluster.Ref, error) {
		p, _, err := w.planPruning(ctx, a.Name, old.Objects, now, pruningGuards(b.Guards, key, s.trial), false)
		if p.held != "" {
			return nil, err
		}
		return p.delete, err
	})})
	w.restartReaders(changedConfig)
	if err != nil {
		return err
	}
	// The API may not have known some kinds until their CRDs were applied just now. The references to such objects may
	// have changed.
	for _, o := range objects {
		r := cluster.RefOf(o)
		if sources[r.Same()] == nil {
			sources[r.Same()] = o.DeepCopy()
		}
	}
	for _, r := range s.succession.routes { // their difference from the manifest is no drift
		delete(sources, r.Same())
	}
	now = now[:0]
	for _, o := range objects {
		now = append(now, cluster.RefOf(o))
	}
	w.watch.Follow(a.Name, now)
	p, later, err := w.planPruning(ctx, a.Name, old.Objects, now, pruningGuards(b.Guards, key, s.trial), false)
	if err != nil {
		return err
	}
	inUse, err := w.spareInUse(ctx, &p, objects, key, s)
	if err != nil {
		return err
	}
	later, s.inUse = append(later, inUse...), inUse
	if err := w.prune(ctx, a.Name, &p, s); err != nil {
		return err
	}
	if write {
		inv = records.Inventory{App: a.Name, Bundle: a.Bundle, Want: key, Objects: slices.Concat(now, p.remaining(), later), Guards: b.Guards, Epoch: w.epoch, Team: b.Team}
		inv.Terminating, inv.Spared = cluster.RefsOf(p.terminating), inUse
		if p.held != "" {
			inv.Objects, inv.Held, inv.Spared = cluster.Union(old.Objects, now), true, old.Spared
		}
		if _, err := records.WriteInventory(ctx, w.cfg.KV, inv, revision); err != nil {
			return err
		}
	}
	if s.done != key {
		s.clock.ForgetWaits()
	}
	if s.done != key || len(did.Changed) > 0 {
		deleted := len(p.delete)
		if p.held != "" {
			deleted = 0
		}
		w.log.Info("app applied", "app", a.Name, "objects", len(now), "changed", len(did.Changed), "deleted", deleted)
		s.clock.AppliedAt = time.Now()
	}
	s.alone, s.remarks, s.guards = did.Alone, append(remarks, did.Remarks...), b.Guards
	if s.isGuard && old.Want != key {
		w.reapplyOthers(a.Name)
	}
	s.done, s.verified, s.objects, s.sources, s.rules, s.hidden = key, time.Now(), now, sources, rules, in.Hidden
	return nil
}

// pruningGuards returns the guards for pruning under the release with this key. A rollback deletes no snapshot: the
// last good release may allow that to clear away old ones, and the failed release's is the one that is needed now.
func pruningGuards(guards wire.Guards, key string, t *records.Trial) wire.Guards {
	if t.Bad != "" && records.KeyOf(t.Good) == key {
		guards.AllowDelete = slices.DeleteFunc(slices.Clone(guards.AllowDelete), func(entry string) bool {
			return strings.HasPrefix(entry, "VolumeSnapshot")
		})
	}
	return guards
}

// recreationGuards returns the guards for recreating objects of a release. A rollback may also recreate what the failed
// release was allowed to: the last good release usually predates that permission.
func recreationGuards(store *content.Store, apps []wire.App, run wire.App, guards wire.Guards, t *records.Trial) wire.Guards {
	for _, wanted := range apps {
		// The wanted release may also be a newer one that has just arrived. Its permissions are not for this apply.
		if wanted.Name != run.Name || t.Bad != wanted.Key() || t.Good == nil || t.Good.Key() != run.Key() {
			continue
		}
		data, err := store.Read(wanted.Bundle)
		if err != nil {
			break // the stricter guards hold
		}
		if failed, err := wire.DecodeBundle(data); err == nil {
			guards.AllowDelete = slices.Concat(guards.AllowDelete, failed.Guards.AllowDelete)
		}
	}
	return guards
}

// putRight repairs drift: it applies again the objects that somebody else has changed or deleted.
func (w *Worker) putRight(ctx context.Context, app string, s *appState) error {
	dirty := w.dueRepairs(app, s)
	var objects []*unstructured.Unstructured
	for r := range dirty {
		if o := s.sources[r]; o != nil {
			objects = append(objects, o.DeepCopy())
		}
	}
	if len(objects) == 0 {
		return nil
	}
	// If this server no longer leads, the apparent drift may be a newer release that the new leader has applied.
	if err := records.Fence(ctx, w.cfg.KV, app, w.epoch); err != nil {
		return err
	}
	var did apply.Result
	err := apply.AwaitTeam(ctx, s.c)
	if err == nil {
		did, err = apply.Objects(ctx, s.c, objects, apply.Policy{Guards: s.guards, KeepData: s.keepsData(), Restores: s.restores(s.done)})
	}
	if err != nil {
		s.mu.Lock()
		for r := range dirty {
			s.dirty[r] = true
		}
		s.mu.Unlock()
		if apierrors.IsNotFound(err) { // the app's namespace may be gone, which only a full apply creates
			s.verified = time.Time{}
		}
		return releases.Redacted(fmt.Errorf("put right what was changed: %w", err), s.hidden)
	}
	if n := len(did.Changed); n > 0 {
		w.log.Warn("objects of an app were changed by somebody else and put right", "app", app, "objects", strings.Join(did.Changed[:min(5, n)], ", "), "count", n)
	}
	for _, o := range objects {
		if r := cluster.RefOf(o).Same(); slices.Contains(did.Changed, ssautils.FmtUnstructured(o)) {
			s.repairs.note(r, did.Editors[r], time.Now())
		}
	}
	s.leave(objects, did.Alone)
	return nil
}

// dueRepairs takes the drifted objects of an app, except for those whose repair is backing off.
func (w *Worker) dueRepairs(app string, s *appState) map[cluster.Ref]bool {
	if s.repairs == nil {
		s.repairs = repairs{}
	}
	now := time.Now()
	s.repairs.expire(w.cfg.Pace.Retry, now)
	s.mu.Lock()
	defer s.mu.Unlock()
	due := map[cluster.Ref]bool{}
	for r := range s.dirty {
		if pause := s.repairs.pause(r, w.cfg.Pace.Retry, now); pause > 0 {
			w.queue.AddAfter(app, pause)
			continue
		}
		due[r] = true
		delete(s.dirty, r)
	}
	return due
}

// leave updates s.alone after the objects in of were applied. alone names those of them that were left as they are.
func (s *appState) leave(of []*unstructured.Unstructured, alone []string) {
	for _, o := range of {
		name := ssautils.FmtUnstructured(o)
		s.alone = slices.DeleteFunc(s.alone, func(a string) bool { return a == name })
	}
	s.alone = append(s.alone, alone...)
}
