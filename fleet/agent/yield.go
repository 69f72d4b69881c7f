package agent

import (
	"context"
	"fmt"
	"slices"

	autoscalingv2 "k8s.io/api/autoscaling/v2"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/structured-merge-diff/v6/fieldpath"
)

// yield edits a wanted object so that applying it leaves the fields alone that the cluster decides. Manifests often
// carry a placeholder or a starting value for such a field. remark says where the manifest cannot be followed.
func (c *cluster) yield(ctx context.Context, wanted, live *unstructured.Unstructured, p policy) (remark string, err error) {
	switch refOf(wanted).groupKind() {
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
		dropIfOwned(wanted, live, "spec", "conversion", "webhook", "clientConfig", "caBundle")
	case "apiregistration.k8s.io/APIService":
		dropIfOwned(wanted, live, "spec", "caBundle")
	case "/PersistentVolumeClaim":
		remark, err := c.keepClaimClass(ctx, wanted, live)
		return joinTexts(remark, keepClaimSize(wanted, live)), err
	case "apps/StatefulSet":
		if remark, err = c.keepTemplateClasses(ctx, wanted, live); err != nil {
			return "", err
		}
		return remark, c.yieldReplicas(ctx, wanted, live, p)
	default:
		return "", c.yieldReplicas(ctx, wanted, live, p)
	}
	return "", nil
}

// dropIfOwned removes a field from the wanted object if a controller manages that field.
func dropIfOwned(wanted, live *unstructured.Unstructured, fields ...string) bool {
	var path fieldpath.Path
	for _, name := range fields {
		path = append(path, fieldpath.PathElement{FieldName: &name})
	}
	if !controllerOwns(live, path) {
		return false
	}
	unstructured.RemoveNestedField(wanted.Object, fields...)
	return true
}

// yieldReplicas leaves spec.replicas to a HorizontalPodAutoscaler that targets the object.
func (c *cluster) yieldReplicas(ctx context.Context, wanted, live *unstructured.Unstructured, p policy) error {
	want, _, _ := unstructured.NestedInt64(wanted.Object, "spec", "replicas")
	have, found, _ := unstructured.NestedInt64(live.Object, "spec", "replicas")
	if !found || want == 0 || want == have || live.GetNamespace() == "" { // a manifest with 0 replicas stops the workload
		return nil
	}
	var list autoscalingv2.HorizontalPodAutoscalerList
	if err := c.client.List(ctx, &list, client.InNamespace(live.GetNamespace())); err != nil {
		return fmt.Errorf("list autoscalers: %w", err)
	}
	for _, hpa := range list.Items {
		target := hpa.Spec.ScaleTargetRef
		if target.Name != live.GetName() || schema.FromAPIVersionAndKind(target.APIVersion, target.Kind).GroupKind() != live.GroupVersionKind().GroupKind() {
			continue
		}
		// A plain autoscaler never scales up from zero. One that an operator such as KEDA owns is at zero on purpose.
		if have == 0 && len(hpa.OwnerReferences) == 0 {
			continue
		}
		pruned, err := p.prunes()
		if err != nil {
			return err
		}
		if slices.ContainsFunc(pruned, ref{Group: "autoscaling", Kind: "HorizontalPodAutoscaler", Namespace: hpa.Namespace, Name: hpa.Name}.is) {
			continue
		}
		if dropIfOwned(wanted, live, "spec", "replicas") {
			return nil
		}
		// Dropping a field that only the agent manages would reset the workload to one replica.
		return unstructured.SetNestedField(wanted.Object, have, "spec", "replicas")
	}
	return nil
}

// keepClaimSize keeps the live size where Kubernetes would refuse the wanted one. A claim cannot shrink, which would
// otherwise block the rollback of a release that grew the claim. An unbound claim cannot grow either; binding changes
// the object, and drift repair then applies the wanted size.
func keepClaimSize(wanted, live *unstructured.Unstructured) (remark string) {
	path := []string{"spec", "resources", "requests", "storage"}
	want, wantOK := quantityAt(wanted, path)
	have, haveOK := quantityAt(live, path)
	phase, _, _ := unstructured.NestedString(live.Object, "status", "phase")
	if !wantOK || !haveOK || want.Cmp(have) == 0 || want.Cmp(have) > 0 && phase == string(corev1.ClaimBound) {
		return ""
	}
	_ = unstructured.SetNestedField(wanted.Object, have.String(), path...) // the path was just read
	if want.Cmp(have) < 0 {
		return fmt.Sprintf("%s stays at %s: a claim cannot shrink to %s", refOf(live), &have, &want)
	}
	return ""
}

func quantityAt(o *unstructured.Unstructured, path []string) (resource.Quantity, bool) {
	value, _, _ := unstructured.NestedFieldNoCopy(o.Object, path...)
	q, err := resource.ParseQuantity(fmt.Sprint(value)) // YAML may give a number
	return q, err == nil
}
