package apply

import (
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/fluxcd/pkg/ssa"
	ssautils "github.com/fluxcd/pkg/ssa/utils"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"

	"github.com/atollhq/atoll/fleet/agent/cluster"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/internal/takeover"
	"github.com/atollhq/atoll/internal/retention"
)

// DeletionStep says when an object is deleted, relative to the others of its app.
type DeletionStep int

const (
	// Operands are custom resources, and other objects with an operator's finalizer.
	// Admission webhooks go just before: one whose backend is down would refuse the other deletions.
	Operands DeletionStep = iota
	// Definitions precede the workloads: a CRD takes its remaining objects along, and those need their operator too.
	Definitions
	// Remainder is deleted in the reverse order of an apply: workloads before their accounts, and namespaces last.
	Remainder
)

// StepOf returns the step that deletes a live object.
func StepOf(live *unstructured.Unstructured) DeletionStep {
	switch {
	case ssautils.IsCRD(live):
		return Definitions
	case retention.IsCustom(live.Object), NeedsOperator(live) && !ssautils.IsNamespace(live):
		return Operands
	case strings.HasSuffix(live.GetKind(), "WebhookConfiguration"):
		return Operands
	}
	return Remainder
}

// NeedsOperator reports whether a finalizer of the object may depend on a workload of the site. Waiting for the other
// finalizers could deadlock: that of a claim is cleared only after the workloads have gone.
func NeedsOperator(live *unstructured.Unstructured) bool {
	return slices.ContainsFunc(live.GetFinalizers(), func(finalizer string) bool {
		domain, _, _ := strings.Cut("."+finalizer, "/")
		return finalizer != metav1.FinalizerDeleteDependents && finalizer != metav1.FinalizerOrphanDependents &&
			!strings.HasSuffix(domain, ".kubernetes.io") && !strings.HasSuffix(domain, ".atoll.dev")
	})
}

// Delete deletes the objects that are still an app's, and returns those that are terminating.
func Delete(ctx context.Context, c *cluster.Cluster, app string, refs []cluster.Ref) ([]*unstructured.Unstructured, error) {
	objects := make([]*unstructured.Unstructured, 0, len(refs))
	for _, r := range refs {
		if _, err := c.Mapper.RESTMapping(r.GVK().GroupKind(), r.Version); meta.IsNoMatchError(err) {
			continue
		}
		objects = append(objects, r.Object())
	}
	_, err := c.Manager.DeleteAll(ctx, objects, ssa.DeleteOptions{
		PropagationPolicy: metav1.DeletePropagationBackground, Inclusions: map[string]string{takeover.LabelApp: app},
		Exclusions: map[string]string{takeover.LabelPrune: "never", wire.ResourcePolicyAnnotation: "keep", cluster.AnnotationDrift: "ignore"},
	})
	if err != nil {
		return nil, err
	}
	return Terminating(ctx, c, objects)
}

// Terminating reads the objects, and returns those that are deleted and still exist.
func Terminating(ctx context.Context, c *cluster.Cluster, objects []*unstructured.Unstructured) ([]*unstructured.Unstructured, error) {
	live := make([]*unstructured.Unstructured, len(objects))
	err := EachObject(ctx, objects, func(ctx context.Context, i int, o *unstructured.Unstructured) (err error) {
		live[i], err = c.Get(ctx, o.GroupVersionKind(), o.GetNamespace(), o.GetName())
		return err
	})
	return slices.DeleteFunc(live, func(o *unstructured.Unstructured) bool { return o == nil || o.GetDeletionTimestamp() == nil }), err
}

// AwaitOperators is Terminating after operators have had briefWait to clear their finalizers.
func AwaitOperators(ctx context.Context, c *cluster.Cluster, objects []*unstructured.Unstructured) ([]*unstructured.Unstructured, error) {
	err := AwaitBriefly(ctx, c, objects, func(ctx context.Context, c *cluster.Cluster, o *unstructured.Unstructured) (string, error) {
		live, err := c.Get(ctx, o.GroupVersionKind(), o.GetNamespace(), o.GetName())
		if err != nil || live == nil || !NeedsOperator(live) {
			return "", err
		}
		return c.DeletionStatus(ctx, live), nil
	})
	if _, blocked := errors.AsType[*blockedError](err); err != nil && !blocked {
		return nil, err
	}
	return Terminating(ctx, c, objects)
}
