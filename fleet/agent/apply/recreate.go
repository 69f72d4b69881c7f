package apply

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

	"github.com/atollhq/atoll/fleet/agent/cluster"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/internal/takeover"
)

// forced lets an object be recreated when a release changes what cannot be changed in place. Jobs need no such mark.
var forced = map[string]string{takeover.AnnotationForce: "enabled"}

// recreation decides whether a live object has to be deleted to become the wanted one. It returns an error if a guard
// forbids that, or if the API server would not accept the new object.
func recreation(ctx context.Context, c *cluster.Cluster, wanted, live *unstructured.Unstructured, guards wire.Guards) (stage, error) {
	var when stage
	var cause string
	switch {
	case cluster.IsJob(wanted) && jobChanged(ctx, c, wanted, live):
		when, cause = appliedLast, "a changed Job runs again"
	case cluster.Marked(forced, wanted, live) && staysHeadless(wanted, live):
		when, cause = recreatedFirst, "spec.clusterIP cannot be changed in place"
	case cluster.Marked(forced, wanted, live):
		err := dryRun(ctx, c, wanted)
		if err == nil || apierrors.IsConflict(err) || !ssaerrors.IsImmutableError(err) {
			return inPlace, nil // applying reports any other error
		}
		when, cause = recreatedFirst, invalidFields(err)+" cannot be changed in place"
	default:
		return inPlace, nil
	}
	// The library takes every invalid object for an immutable one. A typing error must not delete anything.
	if err := validateNew(ctx, c, wanted); err != nil {
		return inPlace, err
	}
	if why := guards.Keeps(cluster.RefOf(live).Wire(), false); why != "" {
		return inPlace, &guardedError{cause, fmt.Sprintf("%s; undo the change, or add %s/%s to guards.allowDelete if its data may be lost",
			why, live.GetKind(), live.GetName())}
	}
	if deletesClaims(live) && guards.Keeps(wire.Object{Kind: "PersistentVolumeClaim"}, false) != "" {
		return inPlace, &guardedError{cause, "its claims would go with it; " +
			"set persistentVolumeClaimRetentionPolicy.whenDeleted to Retain in a release before, or add PersistentVolumeClaim to guards.allowDelete"}
	}
	if data, found, err := c.Cascade(guards).Takes(ctx, live); err != nil {
		return inPlace, err
	} else if found {
		return inPlace, &guardedError{cause, fmt.Sprintf("%s would go with it; "+
			"undo the change, or add %s to guards.allowDelete if its data may be lost", data, data.Kind)}
	}
	for _, key := range []string{takeover.LabelPrune, wire.ResourcePolicyAnnotation} {
		if cluster.Marked(map[string]string{key: cluster.NeverDeleted[key]}, wanted, live) {
			return inPlace, &guardedError{cause, fmt.Sprintf("it has %s: %s; undo the change, or remove that mark in a release before it",
				key, cluster.NeverDeleted[key])}
		}
	}
	return when, nil
}

// staysHeadless reports whether a headless Service should get an address. The API server accepts that apply, and keeps
// the Service headless.
func staysHeadless(wanted, live *unstructured.Unstructured) bool {
	want, _, _ := unstructured.NestedString(wanted.Object, "spec", "clusterIP")
	wantAll, _, _ := unstructured.NestedStringSlice(wanted.Object, "spec", "clusterIPs")
	have, _, _ := unstructured.NestedString(live.Object, "spec", "clusterIP")
	kind, _, _ := unstructured.NestedString(wanted.Object, "spec", "type")
	wantsAddress := want == "" && len(wantAll) == 0 && kind != string(corev1.ServiceTypeExternalName)
	return cluster.RefOf(wanted).GroupKind() == "/Service" && wantsAddress && have == corev1.ClusterIPNone
}

// holdsData reports whether deleting an object would delete data.
func holdsData(ctx context.Context, c *cluster.Cluster, live *unstructured.Unstructured) (bool, error) {
	guards := wire.Guards{AllowDelete: []string{"StatefulSet"}}
	if guards.Keeps(cluster.RefOf(live).Wire(), false) != "" || deletesClaims(live) {
		return true, nil
	}
	_, found, err := c.Cascade(guards).Takes(ctx, live)
	return found, err
}

// deletesClaims reports whether Kubernetes deletes the claims of a StatefulSet together with it.
func deletesClaims(o *unstructured.Unstructured) bool {
	whenDeleted, _, _ := unstructured.NestedString(o.Object, "spec", "persistentVolumeClaimRetentionPolicy", "whenDeleted")
	return cluster.RefOf(o).GroupKind() == "apps/StatefulSet" && whenDeleted == "Delete"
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

func dryRun(ctx context.Context, c *cluster.Cluster, o *unstructured.Unstructured) error {
	return c.Client.Apply(ctx, client.ApplyConfigurationFromUnstructured(o.DeepCopy()), client.DryRunAll, client.ForceOwnership, client.FieldOwner(takeover.FieldManager))
}

// validate returns the error that applying an object would give.
func validate(ctx context.Context, c *cluster.Cluster, o *unstructured.Unstructured) error {
	err := dryRun(ctx, c, o)
	if err == nil || cluster.Marked(cluster.LeftAlone, o) {
		return nil
	}
	if live, _ := c.Get(ctx, o.GroupVersionKind(), o.GetNamespace(), o.GetName()); live != nil && cluster.Marked(cluster.LeftAlone, live) {
		return nil
	}
	return err
}

// validateNew returns the error that creating an object would give once its predecessor has released its name, its
// quota, its addresses and its ports. The API server checks the name last.
func validateNew(ctx context.Context, c *cluster.Cluster, o *unstructured.Unstructured) error {
	sample := o.DeepCopy()
	if cluster.RefOf(o).GroupKind() == "/Service" { // a port or an address in use would end the validation early
		if ip, _, _ := unstructured.NestedString(sample.Object, "spec", "clusterIP"); ip != corev1.ClusterIPNone {
			unstructured.RemoveNestedField(sample.Object, "spec", "clusterIP")
			unstructured.RemoveNestedField(sample.Object, "spec", "clusterIPs")
		}
		unstructured.RemoveNestedField(sample.Object, "spec", "healthCheckNodePort")
		for _, port := range servicePorts(sample) {
			delete(port, "nodePort")
		}
	}
	err := c.Client.Create(ctx, sample, client.DryRunAll, client.FieldValidation(metav1.FieldValidationStrict))
	if apierrors.IsAlreadyExists(err) || (apierrors.IsForbidden(err) && strings.Contains(err.Error(), "exceeded quota")) {
		return nil
	}
	return err
}

// displace deletes live objects that are in the way of wanted ones. It returns a *blockedError while one still exists.
func displace(ctx context.Context, c *cluster.Cluster, objects []*unstructured.Unstructured) error {
	for _, o := range objects {
		propagation := metav1.DeletePropagationBackground
		if cluster.IsJob(o) { // the Job stays until its pods are gone, so two runs never overlap, even across a restart
			propagation = metav1.DeletePropagationForeground
		}
		if o.GetDeletionTimestamp() == nil {
			if err := c.DeleteExactly(ctx, o, propagation); err != nil {
				return fmt.Errorf("delete %s: %w", cluster.RefOf(o), err)
			}
		}
		if cluster.RefOf(o).IsClaim() {
			if err := releaseClaim(ctx, c, o); err != nil {
				return fmt.Errorf("stop the pods that use %s: %w", cluster.RefOf(o), err)
			}
		}
	}
	return AwaitBriefly(ctx, c, objects, func(ctx context.Context, c *cluster.Cluster, o *unstructured.Unstructured) (string, error) {
		live, err := c.Get(ctx, o.GroupVersionKind(), o.GetNamespace(), o.GetName())
		if err != nil || live == nil || live.GetUID() != o.GetUID() {
			return "", err
		}
		return c.DeletionStatus(ctx, live), nil
	})
}

// releaseClaim deletes the pods that hold a claim which is being recreated. A rolling update would keep them until
// their successors are ready, and those wait for the new claim. Pods without a controller would not come back, and stay.
func releaseClaim(ctx context.Context, c *cluster.Cluster, claim *unstructured.Unstructured) error {
	pods, err := c.PodsUsing(ctx, claim)
	if err != nil {
		return err
	}
	for _, pod := range pods {
		if pod.Spec.NodeName != "" && pod.DeletionTimestamp == nil && metav1.GetControllerOf(&pod) != nil {
			if err := c.DeleteExactly(ctx, &pod, metav1.DeletePropagationBackground); err != nil {
				return err
			}
		}
	}
	return nil
}
