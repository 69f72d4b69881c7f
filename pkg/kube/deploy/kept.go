package deploy

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"k8s.io/apimachinery/pkg/runtime/schema"

	"github.com/atollhq/atoll/internal/prose"
	"github.com/atollhq/atoll/internal/remedy"
)

// Kept names the objects that have left their files and were not deleted, in one note for each file.
func (m *Manifests) Kept() (notes []error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, path := range slices.Sorted(maps.Keys(m.kept)) {
		names := slices.Compact(slices.Sorted(slices.Values(m.kept[path])))
		notes = append(notes, remedy.Wrap(fmt.Errorf("kept for their data, although manifest %s no longer has them: %s", path, prose.Some(names, 10)),
			"put them into a manifest again, or delete them and their data with `atoll kubectl delete`"))
	}
	return notes
}

// recordKept notes in which kinds there are kept objects, for the status of later processes and other servers.
func (w *worker) recordKept(ctx context.Context, kinds []schema.GroupVersionKind) error {
	if known := w.record[keptPath].Kinds; len(addKinds(known, kinds...)) == len(known) {
		return nil
	}
	updated, err := w.store.update(ctx, []string{keptPath}, func(e *Entry) bool {
		e.Kinds = addKinds(e.Kinds, kinds...)
		e.Holders[keptPath] = Holder{} // an entry without a holder would be pruned
		return true
	})
	if err == nil {
		w.record = updated
	}
	return err
}

// lookAtKept brings Kept up to date, if that is due.
func (w *worker) lookAtKept(ctx context.Context, now time.Time) {
	kinds := w.record[keptPath].Kinds
	if len(kinds) == 0 || now.Before(w.keptAt) {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, lookEvery)
	defer cancel()
	w.keptAt = now.Add(lookEvery)
	kept, err := w.cluster.kept(ctx, kinds)
	if err != nil {
		w.m.log.Debug("kept objects not listed", "err", err)
		return
	}
	if len(kept) == 0 {
		w.keptAt = now.Add(resyncEvery)
	}
	w.m.mu.Lock()
	defer w.m.mu.Unlock()
	for path, names := range kept {
		if len(names) > len(w.m.kept[path]) {
			w.m.log.Info("objects that left a manifest are kept for their data", "file", path, "objects", names)
		}
	}
	w.m.kept = kept
}
