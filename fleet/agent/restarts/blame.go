package restarts

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/atollhq/atoll/fleet/agent/preflight"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/internal/prose"
)

// caused returns the new troubles that the app's change has brought. declared are the app's objects now.
func (b *baseline) caused(app string, now *preflight.Report, declared []preflight.Object) []preflight.Trouble {
	return slices.DeleteFunc(slices.Clone(now.Troubles), func(t preflight.Trouble) bool {
		return !t.Running || slices.Contains(b.Troubles, t.ID) || !b.blames(app, t, now, declared)
	})
}

// blames lets the first cause that has changed decide. That a trouble is new proves nothing, because other owners
// push, and people edit, at the same time.
func (b *baseline) blames(app string, t preflight.Trouble, now *preflight.Report, declared []preflight.Object) bool {
	for _, o := range b.expand(t.Causes, now) {
		version, seen := b.Versions[o]
		stamp, exists := now.Stamps[o]
		isConfig := strings.HasPrefix(string(o), "Secret/") || strings.HasPrefix(string(o), "ConfigMap/")
		switch had := slices.Contains(b.Declared, o); {
		case !exists && (seen || had):
			return had && !slices.Contains(declared, o) // an object that is still declared was deleted by hand
		case !seen && isConfig: // no pod referred to it before, so it need not be new
		case exists && stamp.Version != version:
			return stamp.App == app
		}
	}
	return false
}

// expand replaces each cause without a name by the objects, present or deleted, that it stands for.
func (b *baseline) expand(causes []preflight.Object, now *preflight.Report) (all []preflight.Object) {
	for _, cause := range causes {
		if !strings.HasSuffix(string(cause), "/") {
			all = append(all, cause)
			continue
		}
		for _, o := range slices.Concat(slices.Sorted(maps.Keys(now.Stamps)), slices.Sorted(maps.Keys(b.Versions))) {
			if strings.HasPrefix(string(o), string(cause)) {
				all = append(all, o)
			}
		}
	}
	return all
}

// awaits returns an error while a dry run that could blame the change has no answer.
func (b *baseline) awaits(now *preflight.Report) error {
	for _, id := range now.Undecided {
		if !slices.Contains(b.Troubles, id) {
			return fmt.Errorf("check whether pods could start again: %s gives no answer", id)
		}
	}
	return nil
}

// describe gives the first trouble in full, and names the other workloads.
func describe(troubles []preflight.Trouble) string {
	text := "pods would not start again: " + troubles[0].Text
	var workloads []string
	for _, t := range troubles {
		workloads = append(workloads, string(t.Workload))
	}
	if others := slices.Compact(workloads)[1:]; len(others) > 0 {
		text += "; also affected: " + prose.Some(others, 3)
	}
	return wire.OneLine(text)
}
