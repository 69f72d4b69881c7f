package agent

import (
	"context"
	"fmt"
	"slices"

	ssautils "github.com/fluxcd/pkg/ssa/utils"
	"golang.org/x/sync/errgroup"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/client-go/util/retry"

	"github.com/atollhq/atoll/fleet/api/wire"
)

// policy says what an apply may delete to make room for its objects.
type policy struct {
	guards wire.Guards
	// pruned lists the objects that the release deletes once it is applied. It is nil for a drift repair, and a function
	// because the answer takes requests and is seldom needed.
	pruned func() ([]ref, error)
}

func (p policy) prunes() ([]ref, error) {
	if p.pruned == nil {
		return nil, nil
	}
	return p.pruned()
}

// stage says when an object is applied, relative to the others of its app.
type stage int

const (
	inPlace stage = iota
	// recreatedFirst objects are deleted before anything is applied, so that new pods see only the new Secret or claim.
	recreatedFirst
	// appliedLast objects follow all others: a Job that runs again, a Service whose node port has to become free.
	appliedLast
)

// change is one wanted object and what applying it takes.
type change struct {
	object    *unstructured.Unstructured
	stage     stage
	displaces []*unstructured.Unstructured // live objects that have to be gone first
	editor    string                       // lastEditor of the live object
	remark    string
}

// eachObject calls do for every object, a few at a time, and returns the first error with the name of its object.
func eachObject(ctx context.Context, objects []*unstructured.Unstructured, do func(context.Context, int, *unstructured.Unstructured) error) error {
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(applyAtOnce)
	for i, o := range objects {
		g.Go(func() error {
			if err := do(ctx, i, o); err != nil {
				return fmt.Errorf("%s: %w", refOf(o), err)
			}
			return nil
		})
	}
	return g.Wait()
}

// prepare compares objects with the cluster and decides how each is applied. In the cluster it changes only
// managedFields.
func (c *cluster) prepare(ctx context.Context, objects []*unstructured.Unstructured, p policy) ([]change, error) {
	changes := make([]change, len(objects))
	err := eachObject(ctx, objects, func(ctx context.Context, i int, o *unstructured.Unstructured) error {
		return retry.RetryOnConflict(retry.DefaultBackoff, func() (err error) {
			changes[i], err = c.prepareOne(ctx, o, p)
			return err
		})
	})
	if err != nil {
		return nil, err
	}
	return changes, c.movePorts(ctx, changes, p)
}

func (c *cluster) prepareOne(ctx context.Context, o *unstructured.Unstructured, p policy) (change, error) {
	ch := change{object: o}
	live, err := c.get(ctx, o.GroupVersionKind(), o.GetNamespace(), o.GetName())
	if err != nil || live == nil || marked(leftAlone, o, live) {
		return ch, err
	}
	ch.editor = lastEditor(live)
	asWritten := o
	if marked(forced, o, live) { // a new object inherits nothing from the one that it replaces
		asWritten = o.DeepCopy()
	}
	if ch.remark, err = c.yield(ctx, o, live, p); err != nil {
		return ch, err
	}
	if err := c.takeOver(ctx, o, live); err != nil {
		return ch, err
	}
	if err := c.adoptFields(ctx, live, impliedFields(o, live)); err != nil {
		return ch, err
	}
	stage, err := c.recreation(ctx, o, live, p.guards)
	if err != nil || stage == inPlace {
		return ch, err
	}
	return change{object: asWritten, stage: stage, displaces: []*unstructured.Unstructured{live}, editor: ch.editor}, nil
}

// marked reports whether any of the objects has one of the marks as a label or an annotation.
func marked(marks map[string]string, objects ...*unstructured.Unstructured) bool {
	return slices.ContainsFunc(objects, func(o *unstructured.Unstructured) bool { return ssautils.AnyInMetadata(o, marks) })
}

// applyStep applies objects that do not depend on each other's kinds or namespaces. Nothing is deleted until the API
// server has accepted every object in a dry run.
func (c *cluster) applyStep(ctx context.Context, objects []*unstructured.Unstructured, p policy, did *applied) error {
	c.place(objects)
	changes, err := c.prepare(ctx, objects, p)
	if err != nil {
		return err
	}
	wanted, displaced := map[stage][]*unstructured.Unstructured{}, map[stage][]*unstructured.Unstructured{}
	for _, ch := range changes {
		wanted[ch.stage] = append(wanted[ch.stage], ch.object)
		displaced[ch.stage] = append(displaced[ch.stage], ch.displaces...)
		if ch.editor != "" {
			did.editors[refOf(ch.object).same()] = ch.editor
		}
		if ch.remark != "" {
			did.remarks = append(did.remarks, ch.remark)
		}
	}
	if len(wanted[recreatedFirst]) > 0 {
		err := eachObject(ctx, wanted[inPlace], func(ctx context.Context, _ int, o *unstructured.Unstructured) error {
			return c.validate(ctx, o)
		})
		if err != nil {
			return err
		}
		if err := c.displace(ctx, displaced[recreatedFirst]); err != nil {
			return err
		}
	}
	if err := c.applyAll(ctx, slices.Concat(wanted[recreatedFirst], wanted[inPlace]), did); err != nil {
		return err
	}
	if err := c.displace(ctx, displaced[appliedLast]); err != nil {
		return err
	}
	return c.applyAll(ctx, wanted[appliedLast], did)
}
