package agent

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"

	"github.com/atollhq/atoll/fleet/api/wire"
)

// planPruning decides what happens to the objects that have left an app: plan, corrected by what only the live objects
// can tell. later lists the objects that another app has yet to take over.
func (w *worker) planPruning(ctx context.Context, app string, old, now []ref, guards wire.Guards, removed bool) (p pruning, later []ref, err error) {
	mine, later, err := w.handOver(ctx, app, old, now)
	if err != nil {
		return p, nil, err
	}
	p = plan(mine, now, guards, removed)
	candidates := make([]*unstructured.Unstructured, len(p.delete))
	for i, r := range p.delete {
		candidates[i] = r.object()
	}
	exists, protected := make([]bool, len(candidates)), make([]bool, len(candidates))
	err = eachObject(ctx, candidates, func(ctx context.Context, i int, o *unstructured.Unstructured) error {
		live, err := w.c.get(ctx, o.GroupVersionKind(), o.GetNamespace(), o.GetName())
		if err == nil && live != nil && live.GetLabels()[LabelApp] == app {
			exists[i], protected[i] = true, marked(neverDeleted, live) || marked(leftAlone, live)
		}
		return err
	})
	if err != nil {
		return p, nil, fmt.Errorf("read what left the app: %w", err)
	}
	var doomed []ref
	for i, r := range p.delete {
		switch {
		case protected[i]:
			p.keep = append(p.keep, r)
		case exists[i]:
			doomed = append(doomed, r)
		}
	}
	p.delete = nil
	survivors := slices.Concat(p.keep, later, now)
	for _, r := range doomed {
		if w.c.containsAny(r, survivors) {
			p.keep = append(p.keep, r)
		} else {
			p.delete = append(p.delete, r)
		}
	}
	p.held = guards.Holds(len(p.delete), len(mine), removed)
	return p, later, nil
}

// containsAny reports whether deleting a Namespace or a CustomResourceDefinition would delete one of the objects too.
func (c *cluster) containsAny(container ref, objects []ref) bool {
	switch container.groupKind() {
	case "/Namespace":
		return slices.ContainsFunc(objects, func(r ref) bool { return r.Namespace == container.Name })
	case "apiextensions.k8s.io/CustomResourceDefinition":
		plural, group, _ := strings.Cut(container.Name, ".")
		return slices.ContainsFunc(objects, func(r ref) bool {
			if r.Group != group {
				return false
			}
			mapping, err := c.mapper.RESTMapping(r.gvk().GroupKind())
			return err != nil || mapping.Resource.Resource == plural // in doubt the definition stays
		})
	}
	return false
}
