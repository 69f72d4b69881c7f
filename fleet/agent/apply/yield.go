package apply

import (
	"context"
	"fmt"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"sigs.k8s.io/structured-merge-diff/v6/fieldpath"

	"github.com/atollhq/atoll/fleet/agent/cluster"
	"github.com/atollhq/atoll/fleet/agent/health"
	"github.com/atollhq/atoll/fleet/agent/message"
	"github.com/atollhq/atoll/fleet/internal/takeover"
	volumeapi "github.com/atollhq/atoll/internal/contract/volume/api"
	"github.com/atollhq/atoll/internal/contract/volume/api/claimstatus"
	"github.com/atollhq/atoll/internal/quantity"
)

// yield edits a wanted object so that applying it leaves the fields alone that the cluster decides. Manifests often
// carry a placeholder or a starting value for such a field. remark says where the manifest cannot be followed.
func yield(ctx context.Context, c *cluster.Cluster, wanted, live *unstructured.Unstructured, p Policy) (remark string, err error) {
	switch cluster.RefOf(wanted).GroupKind() {
	case "rbac.authorization.k8s.io/ClusterRole":
		if wanted.Object["aggregationRule"] != nil {
			delete(wanted.Object, "rules")
		}
	case "admissionregistration.k8s.io/ValidatingWebhookConfiguration", "admissionregistration.k8s.io/MutatingWebhookConfiguration":
		webhooks, _ := wanted.Object["webhooks"].([]any)
		for _, item := range webhooks {
			webhook, _ := item.(map[string]any)
			name, _ := webhook["name"].(string)
			if controllerOwns(live, fieldpath.MakePathOrDie("webhooks", fieldpath.KeyByFields("name", name), "clientConfig", "caBundle")) {
				unstructured.RemoveNestedField(webhook, "clientConfig", "caBundle")
			}
		}
	case "apiextensions.k8s.io/CustomResourceDefinition":
		remark, err = keepStoredVersions(wanted, live)
		dropIfOwned(wanted, live, "spec", "conversion", "webhook", "clientConfig", "caBundle")
		return remark, err
	case "apiregistration.k8s.io/APIService":
		dropIfOwned(wanted, live, "spec", "caBundle")
	case "/Service":
		if staysHeadless(wanted, live) && !cluster.Marked(forced, wanted, live) {
			return cluster.RefOf(live).String() + " stays headless until it has " + takeover.AnnotationForce + ": enabled", nil
		}
	case "/PersistentVolumeClaim":
		keepClaimVolume(wanted, live)
		remark, err := keepClaimClass(ctx, c, wanted, live)
		return message.Join(remark, keepClaimSize(wanted, live)), err
	case "apps/StatefulSet":
		if remark, err = keepTemplateClasses(ctx, c, wanted, live); err != nil {
			return "", err
		}
		return remark, yieldReplicas(ctx, c, wanted, live, p)
	default:
		return "", yieldReplicas(ctx, c, wanted, live, p)
	}
	return "", nil
}

// dropIfOwned removes a field from the wanted object if a controller manages that field.
func dropIfOwned(wanted, live *unstructured.Unstructured, fields ...string) bool {
	if !controllerOwns(live, pathOf(fields)) {
		return false
	}
	unstructured.RemoveNestedField(wanted.Object, fields...)
	return true
}

// keepClaimVolume repeats the volume that a person has named, as in a restore. The agent takes over people's fields, and
// would try to clear this immutable one.
func keepClaimVolume(wanted, live *unstructured.Unstructured) {
	path := []string{"spec", "volumeName"}
	want, _, _ := unstructured.NestedString(wanted.Object, path...)
	have, _, _ := unstructured.NestedString(live.Object, path...)
	if want == "" && have != "" && !controllerOwns(live, pathOf(path)) && !cluster.Marked(forced, wanted, live) {
		_ = unstructured.SetNestedField(wanted.Object, have, path...) // fails only where the API will say what is wrong
	}
}

// keepClaimSize keeps the live size where Kubernetes would refuse the wanted one. A claim cannot shrink, which would
// otherwise block the rollback of a release that grew the claim. An unbound claim cannot grow either; binding changes
// the object, and drift repair then applies the wanted size.
func keepClaimSize(wanted, live *unstructured.Unstructured) (remark string) {
	path := []string{"spec", "resources", "requests", "storage"}
	want, wantOK := quantityAt(wanted, path)
	have, haveOK := quantityAt(live, path)
	phase, _, _ := unstructured.NestedString(live.Object, "status", "phase")
	if !wantOK || !haveOK || want.Cmp(have) == 0 || (want.Cmp(have) > 0 && phase == string(corev1.ClaimBound)) {
		return ""
	}
	request := have
	if want.Cmp(have) < 0 {
		request, have = lowerRequest(cluster.AsClaim(live), want)
	}
	_ = unstructured.SetNestedField(wanted.Object, request.String(), path...) // the path was just read
	if want.Cmp(have) < 0 {
		return fmt.Sprintf("%s stays at %s: a claim cannot shrink to %s", cluster.RefOf(live), &have, &want)
	}
	return ""
}

func quantityAt(o *unstructured.Unstructured, path []string) (resource.Quantity, bool) {
	value, _, _ := unstructured.NestedFieldNoCopy(o.Object, path...)
	q, err := quantity.Parse(fmt.Sprint(value)) // YAML may give a number
	return q, err == nil
}

// lowerRequest returns the request to apply when a manifest asks for less than the live claim does, and the size that
// the claim then has. Only a request that has failed is lowered: somebody may just have grown a full volume by hand.
func lowerRequest(claim *corev1.PersistentVolumeClaim, want resource.Quantity) (request, size resource.Quantity) {
	have, capacity, withdrawn := *claim.Spec.Resources.Requests.Storage(), *claim.Status.Capacity.Storage(), claimstatus.Withdrawn(claim)
	if failed := claimstatus.Growing(claim) && health.ResizeError(claim) != ""; !failed && !have.Equal(withdrawn) {
		return have, have
	}
	if want.Cmp(capacity) > 0 {
		return want, want
	}
	if rounded, err := volumeapi.RoundSize(want.Value()); err == nil && rounded == capacity.Value() {
		return withdrawn, want
	}
	return withdrawn, capacity
}
