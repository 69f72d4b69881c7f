package apply

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"golang.org/x/sync/errgroup"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/client-go/util/retry"

	"github.com/atollhq/atoll/fleet/agent/cluster"
	"github.com/atollhq/atoll/fleet/api/wire"
)

// Policy says what an apply may delete to make room for its objects.
type Policy struct {
	Guards wire.Guards
	// KeepData leaves an object as it is if recreating it would delete data, although Guards allow that.
	KeepData bool
	// Restores is set for a rollback, which leaves an object as it is if the object cannot go back.
	Restores bool
	// Pruned lists the objects that the release deletes once it is applied. It is nil for a drift repair, and a function
	// because the answer takes requests and is seldom needed.
	Pruned func() ([]cluster.Ref, error)

	scalers scaleTargets
}

func (p Policy) prunes() ([]cluster.Ref, error) {
	if p.Pruned == nil {
		return nil, nil
	}
	return p.Pruned()
}

// stage says when an object is applied, relative to the others of its app.
type stage int

const (
	inPlace stage = iota
	// recreatedFirst objects are deleted before anything is applied, so that new pods see only the new Secret or claim.
	recreatedFirst
	// appliedLast objects follow all others: a Job that runs again, a Service whose node port has to become free.
	appliedLast
	// notApplied objects stay as they are; see Policy.KeepData and Policy.Restores.
	notApplied
)

// change is one wanted object and what applying it takes.
type change struct {
	object    *unstructured.Unstructured
	exists    bool // and is not left alone
	stage     stage
	displaces []*unstructured.Unstructured // live objects that have to be gone first
	editor    string                       // lastEditor of the live object
	remark    string
}

// EachObject calls do for every object, a few at a time, and returns the first error with the name of its object.
func EachObject(ctx context.Context, objects []*unstructured.Unstructured, do func(context.Context, int, *unstructured.Unstructured) error) error {
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(cluster.ApplyAtOnce)
	for i, o := range objects {
		g.Go(func() error {
			if err := do(ctx, i, o); err != nil {
				return fmt.Errorf("%s: %w", cluster.RefOf(o), err)
			}
			return nil
		})
	}
	return g.Wait()
}

// prepare compares objects with the cluster and decides how each is applied. In the cluster it changes only
// managedFields.
func prepare(ctx context.Context, c *cluster.Cluster, objects []*unstructured.Unstructured, p Policy) ([]change, error) {
	changes := make([]change, len(objects))
	err := EachObject(ctx, objects, func(ctx context.Context, i int, o *unstructured.Unstructured) error {
		return retry.RetryOnConflict(retry.DefaultBackoff, func() (err error) {
			changes[i], err = prepareOne(ctx, c, o, p)
			return err
		})
	})
	if err != nil {
		return nil, err
	}
	return changes, movePorts(ctx, c, changes, p)
}

func prepareOne(ctx context.Context, c *cluster.Cluster, o *unstructured.Unstructured, p Policy) (change, error) {
	ch := change{object: o}
	live, err := c.Get(ctx, o.GroupVersionKind(), o.GetNamespace(), o.GetName())
	if err != nil || live == nil || cluster.Marked(cluster.LeftAlone, o, live) {
		return ch, err
	}
	ch.exists, ch.editor = true, lastEditor(live)
	asWritten := o
	if cluster.Marked(forced, o, live) { // a new object inherits nothing from the one that it replaces
		asWritten = o.DeepCopy()
	}
	if ch.remark, err = yield(ctx, c, o, live, p); err != nil {
		return ch, err
	}
	if err := followVersion(ctx, c, o, live); err != nil {
		return ch, err
	}
	if err := takeOver(ctx, c, o, live); err != nil {
		return ch, err
	}
	if err := adoptFields(ctx, c, live, impliedFields(o, live)); err != nil {
		return ch, err
	}
	stage, err := recreation(ctx, c, o, live, p.Guards)
	if guarded, ok := errors.AsType[*guardedError](err); ok && p.Restores {
		ch.stage, ch.remark = notApplied, cannotGoBack(o, guarded.cause)
		return ch, nil
	}
	if err != nil || stage == inPlace {
		return ch, err
	}
	if p.KeepData {
		data, err := holdsData(ctx, c, live)
		if data || err != nil {
			ch.stage, ch.remark = notApplied, cluster.RefOf(o).String()+" is not recreated, because it holds data"
			return ch, err
		}
	}
	return change{object: asWritten, stage: stage, displaces: []*unstructured.Unstructured{live}, editor: ch.editor}, nil
}

// applyStep applies objects that do not depend on each other's kinds or namespaces. Nothing is deleted until the API
// server has accepted every object in a dry run.
func applyStep(ctx context.Context, c *cluster.Cluster, objects []*unstructured.Unstructured, p Policy, did *Result) error {
	c.Place(objects)
	p.scalers = scaleTargetsOf(objects)
	changes, err := prepare(ctx, c, objects, p)
	if err != nil {
		return err
	}
	remarks := len(did.Remarks)
	err = applyInTurn(ctx, c, changes, p, did)
	if !apierrors.IsInvalid(err) { // only a refusal is worth further dry runs
		return err
	}
	if !p.Restores {
		return blameEditor(ctx, c, changes, err)
	}
	did.Remarks = did.Remarks[:remarks]
	leaveIrreversible(ctx, c, changes)
	return applyChanges(ctx, c, changes, did)
}

func applyChanges(ctx context.Context, c *cluster.Cluster, changes []change, did *Result) error {
	wanted, displaced := map[stage][]*unstructured.Unstructured{}, map[stage][]*unstructured.Unstructured{}
	for _, ch := range changes {
		wanted[ch.stage] = append(wanted[ch.stage], ch.object)
		displaced[ch.stage] = append(displaced[ch.stage], ch.displaces...)
		if ch.editor != "" {
			did.Editors[cluster.RefOf(ch.object).Same()] = ch.editor
		}
		if ch.remark != "" {
			did.Remarks = append(did.Remarks, ch.remark)
		}
	}
	if len(wanted[recreatedFirst]) > 0 {
		err := overTeams(ctx, c, wanted[inPlace], did, func() error {
			return EachObject(ctx, wanted[inPlace], func(ctx context.Context, _ int, o *unstructured.Unstructured) error {
				return validate(ctx, c, o)
			})
		})
		if err != nil {
			return err
		}
		if err := displace(ctx, c, displaced[recreatedFirst]); err != nil {
			return err
		}
	}
	if err := applyOverTeams(ctx, c, slices.Concat(wanted[recreatedFirst], wanted[inPlace]), did); err != nil {
		return err
	}
	if err := displace(ctx, c, displaced[appliedLast]); err != nil {
		return err
	}
	return applyOverTeams(ctx, c, wanted[appliedLast], did)
}
