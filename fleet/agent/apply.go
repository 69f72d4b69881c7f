package agent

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

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/content"
)

// applyAll applies an app in full, deletes what it has left behind, and writes down both before and after.
func (w *worker) applyAll(ctx context.Context, a wire.App, b *wire.Bundle, key string, why purpose, s *appState) error {
	if a.Unfit != "" {
		return errors.New(a.Unfit)
	}
	if err := b.Supported(); err != nil {
		return err
	}
	hidden, err := secretsOf(w.cfg.Identity, a, b)
	if err != nil {
		return err
	}
	in := &releaseInput{app: a, key: key, bundle: b, hidden: hidden}
	if s.done != key { // after a partial apply or a failed hook, a rollback has to take the last good release from the start
		s.done, s.repairs, s.replaced = "", nil, nil
	}
	err = w.applyRelease(ctx, in, why, s)
	return redacted(err, in.hidden)
}

func (w *worker) applyObjects(ctx context.Context, in *releaseInput, rel *release, s *appState) error {
	a, b, key, objects := in.app, in.bundle, in.key, rel.objects()
	w.c.place(objects)
	inv, revision, err := readInventory(ctx, w.cfg.KV, a.Name)
	if err != nil {
		return err
	}
	if inv.Epoch > w.epoch {
		return errDeposed
	}
	if inv.Lost {
		w.log.Warn("the inventory of an app is damaged and is made anew; what left the app in this release is not deleted", "app", a.Name)
	}
	var now []ref
	sources := map[ref]*unstructured.Unstructured{}
	for _, o := range objects {
		now = append(now, refOf(o))
	}
	old := inv
	old.Objects = rel.withoutHooks(w.c, slices.Clone(inv.Objects), now)
	write := inv.Want != key || inv.Epoch != w.epoch || len(inv.Objects) != len(now)
	if write {
		inv = inventory{App: a.Name, Objects: union(old.Objects, now), Guards: b.Guards, Epoch: w.epoch}
		if old.Want == key { // nothing else takes its place
			inv.Bundle, inv.Want = old.Bundle, old.Want
		}
		if revision, err = writeInventory(ctx, w.cfg.KV, inv, revision); err != nil {
			return err
		}
	}
	s.mu.Lock()
	clear(s.dirty)
	s.reads = foreignReads(b, objects) // before their configuration is read, so that no change is missed
	s.mu.Unlock()
	changedConfig, err := w.c.markChanges(ctx, objects, old.Want != key, len(old.Objects) > 0 && !old.Removed)
	if err != nil {
		return err
	}
	if err := w.c.stampWorkloads(ctx, objects, b.KeepPods); err != nil {
		return err
	}
	if err := w.c.keepRunningImages(ctx, objects, b.Images); err != nil {
		return err
	}
	for _, o := range objects {
		sources[refOf(o).same()] = o.DeepCopy()
	}
	w.watch.follow(a.Name, now)
	guards := recreationGuards(w.depot.store, w.depot.current().Apps, a, b.Guards, s.trial)
	did, err := w.c.apply(ctx, objects, policy{guards: guards, pruned: sync.OnceValues(func() ([]ref, error) {
		p, _, err := w.planPruning(ctx, a.Name, old.Objects, now, b.Guards, false)
		if p.held != "" {
			return nil, err
		}
		return p.delete, err
	})})
	w.restartReaders(changedConfig)
	if err != nil {
		return err
	}
	for _, o := range objects { // definitions may have made their kinds known only now
		r := refOf(o)
		if sources[r.same()] == nil {
			sources[r.same()] = o.DeepCopy()
		}
	}
	now = now[:0]
	for _, o := range objects {
		now = append(now, refOf(o))
	}
	w.watch.follow(a.Name, now)
	p, later, err := w.planPruning(ctx, a.Name, old.Objects, now, b.Guards, false)
	if err != nil {
		return err
	}
	if err := w.prune(ctx, a.Name, &p, s); err != nil {
		return err
	}
	if write {
		inv = inventory{App: a.Name, Bundle: a.Bundle, Want: key, Objects: slices.Concat(now, p.keep, later), Guards: b.Guards, Epoch: w.epoch}
		if p.held != "" {
			inv.Objects = union(old.Objects, now)
		}
		if _, err := writeInventory(ctx, w.cfg.KV, inv, revision); err != nil {
			return err
		}
	}
	if s.done != key {
		s.pulled, s.pullsAt = 0, time.Time{}
	}
	if s.done != key || len(did.changed) > 0 {
		w.log.Info("app applied", "app", a.Name, "objects", len(now), "changed", len(did.changed), "deleted", len(p.delete))
		s.at = time.Now()
	}
	s.alone, s.remarks, s.guards = did.alone, did.remarks, b.Guards
	s.done, s.verified, s.objects, s.sources, s.rules, s.hidden = key, time.Now(), now, sources, rel.rules(w.c, b.Health), in.hidden
	return nil
}

// recreationGuards returns the guards for recreating objects of a release. A rollback may also recreate what the failed
// release was allowed to: the last good release usually predates that permission.
func recreationGuards(store *content.Store, apps []wire.App, run wire.App, guards wire.Guards, t *trial) wire.Guards {
	for _, wanted := range apps {
		// The wanted release may also be a newer one that has just arrived. Its permissions are not for this apply.
		if wanted.Name != run.Name || t.Bad != wantKey(wanted) || t.Good == nil || wantKey(*t.Good) != wantKey(run) {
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

// putRight applies again what somebody else has changed or deleted.
func (w *worker) putRight(ctx context.Context, app string, s *appState) error {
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
	// What looks like a change by somebody else may be a newer release that another server has accepted.
	if err := fence(ctx, w.cfg.KV, app, w.epoch); err != nil {
		return err
	}
	did, err := w.c.apply(ctx, objects, policy{guards: s.guards})
	if err != nil {
		s.mu.Lock()
		for r := range dirty {
			s.dirty[r] = true
		}
		s.mu.Unlock()
		if apierrors.IsNotFound(err) { // the app's namespace may be gone, which only a full apply creates
			s.verified = time.Time{}
		}
		return redacted(fmt.Errorf("put right what was changed: %w", err), s.hidden)
	}
	if n := len(did.changed); n > 0 {
		w.log.Warn("objects of an app were changed by somebody else and put right", "app", app, "objects", strings.Join(did.changed[:min(5, n)], ", "), "count", n)
	}
	for _, o := range objects {
		if r := refOf(o).same(); slices.Contains(did.changed, ssautils.FmtUnstructured(o)) {
			s.repairs.note(r, did.editors[r], time.Now())
		}
	}
	s.leave(objects, did.alone)
	return nil
}

// dueRepairs takes the drifted objects of an app, except for those whose repair is backing off.
func (w *worker) dueRepairs(app string, s *appState) map[ref]bool {
	if s.repairs == nil {
		s.repairs = repairs{}
	}
	now := time.Now()
	s.repairs.expire(w.cfg.Pace.Retry, now)
	s.mu.Lock()
	defer s.mu.Unlock()
	due := map[ref]bool{}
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
