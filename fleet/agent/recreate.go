package agent

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	ssaerrors "github.com/fluxcd/pkg/ssa/errors"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/atollhq/atoll/fleet/api/wire"
)

var (
	forced = map[string]string{annotationForce: "enabled"}
	// neverDeleted marks protect an object from every deletion by the agent.
	neverDeleted = map[string]string{LabelPrune: "never", wire.ResourcePolicyAnnotation: "keep"}
)

// recreation decides whether a live object has to be deleted to become the wanted one. It returns an error if a guard
// forbids that, or if the API server would not accept the new object.
func (c *cluster) recreation(ctx context.Context, wanted, live *unstructured.Unstructured, guards wire.Guards) (stage, error) {
	var when stage
	var cause string
	switch {
	case isJob(wanted) && c.jobChanged(ctx, wanted, live):
		when, cause = appliedLast, "a changed Job runs again"
	case marked(forced, wanted, live):
		err := c.dryRun(ctx, wanted)
		if err == nil || apierrors.IsConflict(err) || !ssaerrors.IsImmutableError(err) {
			return inPlace, nil // applying reports any other error
		}
		when, cause = recreatedFirst, invalidFields(err)+" cannot be changed in place"
	default:
		return inPlace, nil
	}
	// The library takes every invalid object for an immutable one. A typing error must not delete anything.
	if err := c.validateNew(ctx, wanted); err != nil {
		return inPlace, err
	}
	if why := guards.Keeps(refOf(live).wire(), false); why != "" {
		return inPlace, fmt.Errorf("%s, and the object is not deleted because %s; undo the change, or add %s/%s to guards.allowDelete if its data may be lost",
			cause, why, live.GetKind(), live.GetName())
	}
	if deletesClaims(live) && guards.Keeps(wire.Object{Kind: "PersistentVolumeClaim"}, false) != "" {
		return inPlace, fmt.Errorf("%s, and the object is not deleted because its claims would go with it; "+
			"set persistentVolumeClaimRetentionPolicy.whenDeleted to Retain in a release before, or add PersistentVolumeClaim to guards.allowDelete", cause)
	}
	for _, key := range []string{LabelPrune, wire.ResourcePolicyAnnotation} {
		if marked(map[string]string{key: neverDeleted[key]}, wanted, live) {
			return inPlace, fmt.Errorf("%s, and the object is not deleted because it has %s: %s; undo the change, or remove that mark in a release before it",
				cause, key, neverDeleted[key])
		}
	}
	return when, nil
}

// deletesClaims reports whether Kubernetes deletes the claims of a StatefulSet together with it.
func deletesClaims(o *unstructured.Unstructured) bool {
	whenDeleted, _, _ := unstructured.NestedString(o.Object, "spec", "persistentVolumeClaimRetentionPolicy", "whenDeleted")
	return refOf(o).groupKind() == "apps/StatefulSet" && whenDeleted == "Delete"
}

func statusCauses(err error) []metav1.StatusCause {
	var status apierrors.APIStatus
	if !errors.As(err, &status) || status.Status().Details == nil {
		return nil
	}
	return status.Status().Details.Causes
}

// invalidFields names the fields that the API server refused, without its long diff.
func invalidFields(err error) string {
	var fields []string
	for _, cause := range statusCauses(err) {
		if cause.Field != "" && !slices.Contains(fields, cause.Field) {
			fields = append(fields, cause.Field)
		}
	}
	if len(fields) == 0 {
		return "a field"
	}
	return strings.Join(fields, ", ")
}

func (c *cluster) dryRun(ctx context.Context, o *unstructured.Unstructured) error {
	return c.client.Apply(ctx, client.ApplyConfigurationFromUnstructured(o.DeepCopy()), client.DryRunAll, client.ForceOwnership, client.FieldOwner(fieldManager))
}

// validate returns the error that applying an object would give.
func (c *cluster) validate(ctx context.Context, o *unstructured.Unstructured) error {
	err := c.dryRun(ctx, o)
	if err == nil || marked(leftAlone, o) {
		return nil
	}
	if live, _ := c.get(ctx, o.GroupVersionKind(), o.GetNamespace(), o.GetName()); live != nil && marked(leftAlone, live) {
		return nil
	}
	return err
}

// validateNew returns the error that creating an object would give once its predecessor has released its name, its
// quota, its addresses and its ports. The API server checks the name last.
func (c *cluster) validateNew(ctx context.Context, o *unstructured.Unstructured) error {
	sample := o.DeepCopy()
	if refOf(o).groupKind() == "/Service" { // a port or an address in use would end the validation early
		if ip, _, _ := unstructured.NestedString(sample.Object, "spec", "clusterIP"); ip != corev1.ClusterIPNone {
			unstructured.RemoveNestedField(sample.Object, "spec", "clusterIP")
			unstructured.RemoveNestedField(sample.Object, "spec", "clusterIPs")
		}
		unstructured.RemoveNestedField(sample.Object, "spec", "healthCheckNodePort")
		for _, port := range servicePorts(sample) {
			delete(port, "nodePort")
		}
	}
	err := c.client.Create(ctx, sample, client.DryRunAll, client.FieldValidation(metav1.FieldValidationStrict))
	if apierrors.IsAlreadyExists(err) || apierrors.IsForbidden(err) && strings.Contains(err.Error(), "exceeded quota") {
		return nil
	}
	return err
}

// displace deletes live objects that are in the way of wanted ones. It returns a *blockedError while one still exists.
func (c *cluster) displace(ctx context.Context, objects []*unstructured.Unstructured) error {
	for _, o := range objects {
		propagation := metav1.DeletePropagationBackground
		if isJob(o) { // the Job stays until its pods are gone, so two runs never overlap, even across a restart
			propagation = metav1.DeletePropagationForeground
		}
		if o.GetDeletionTimestamp() == nil {
			if err := c.deleteExactly(ctx, o, propagation); err != nil {
				return fmt.Errorf("delete %s: %w", refOf(o), err)
			}
		}
		if refOf(o).isClaim() {
			if err := c.releaseClaim(ctx, o); err != nil {
				return fmt.Errorf("stop the pods that use %s: %w", refOf(o), err)
			}
		}
	}
	return awaitBriefly(ctx, objects, func(ctx context.Context, o *unstructured.Unstructured) (string, error) {
		live, err := c.get(ctx, o.GroupVersionKind(), o.GetNamespace(), o.GetName())
		if err != nil || live == nil || live.GetUID() != o.GetUID() {
			return "", err
		}
		return c.deletionStatus(ctx, live), nil
	})
}

// deleteExactly deletes an object, but never a later one of the same name.
func (c *cluster) deleteExactly(ctx context.Context, o client.Object, propagation metav1.DeletionPropagation) error {
	uid := o.GetUID()
	err := c.client.Delete(ctx, o, client.Preconditions{UID: &uid}, client.PropagationPolicy(propagation))
	if apierrors.IsConflict(err) {
		return nil
	}
	return client.IgnoreNotFound(err)
}

// releaseClaim deletes the pods that hold a claim which is being recreated. A rolling update would keep them until
// their successors are ready, and those wait for the new claim. Pods without a controller would not come back, and stay.
func (c *cluster) releaseClaim(ctx context.Context, claim *unstructured.Unstructured) error {
	pods, err := c.podsUsing(ctx, claim)
	if err != nil {
		return err
	}
	for _, pod := range pods {
		if pod.Spec.NodeName != "" && pod.DeletionTimestamp == nil && metav1.GetControllerOf(&pod) != nil {
			if err := c.deleteExactly(ctx, &pod, metav1.DeletePropagationBackground); err != nil {
				return err
			}
		}
	}
	return nil
}

// podsUsing lists the pods that mount a claim.
func (c *cluster) podsUsing(ctx context.Context, claim *unstructured.Unstructured) ([]corev1.Pod, error) {
	var pods corev1.PodList
	if err := c.client.List(ctx, &pods, client.InNamespace(claim.GetNamespace())); err != nil {
		return nil, err
	}
	return slices.DeleteFunc(pods.Items, func(p corev1.Pod) bool {
		return !slices.ContainsFunc(p.Spec.Volumes, func(v corev1.Volume) bool {
			return v.PersistentVolumeClaim != nil && v.PersistentVolumeClaim.ClaimName == claim.GetName()
		})
	}), nil
}

// deletionStatus says why an object that was deleted still exists.
func (c *cluster) deletionStatus(ctx context.Context, live *unstructured.Unstructured) string {
	r := refOf(live)
	if isJob(live) {
		return fmt.Sprintf("%s is being deleted, and its last run has not ended yet", r)
	}
	if r.isClaim() {
		pods, _ := c.podsUsing(ctx, live) // without them the finalizer is named
		if i := slices.IndexFunc(pods, func(p corev1.Pod) bool { return p.Spec.NodeName != "" }); i >= 0 {
			return fmt.Sprintf("%s is being deleted, and goes with its data when pod %s is gone", r, pods[i].Name)
		}
	}
	if finalizers := live.GetFinalizers(); len(finalizers) > 0 {
		return fmt.Sprintf("%s is being deleted, and waits for the finalizer %s", r, strings.Join(finalizers, ", "))
	}
	return fmt.Sprintf("%s is being deleted", r)
}
