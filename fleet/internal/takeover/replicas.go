package takeover

import (
	"slices"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"sigs.k8s.io/structured-merge-diff/v6/fieldpath"
)

// Replicas returns the number of replicas that a manifest asks of a live workload, autoscalers aside. A manifest
// without the field asks for Kubernetes' default of one, unless a controller has set the field or the object has
// drift: merge; then asked is false.
func Replicas(wanted, live *unstructured.Unstructured) (replicas int64, asked bool) {
	if value, _, _ := unstructured.NestedFieldNoCopy(wanted.Object, "spec", "replicas"); value != nil {
		replicas, asked = value.(int64)
		return replicas, asked
	}
	gvk := live.GroupVersionKind()
	if gvk.Group != "apps" || !slices.Contains([]string{"Deployment", "StatefulSet", "ReplicaSet"}, gvk.Kind) ||
		merges(wanted) || merges(live) || metav1.GetControllerOf(live) != nil {
		return 0, false
	}
	managed := false
	for _, e := range live.GetManagedFields() {
		if FieldsOf(e).Has(fieldpath.MakePathOrDie("spec", "replicas")) {
			if e.Manager != FieldManager && !IsTool(e) {
				return 0, false
			}
			managed = true
		}
	}
	// The scale subresource records no manager for zero. Any other value without a manager is an admission webhook's.
	have, _, _ := unstructured.NestedInt64(live.Object, "spec", "replicas")
	return 1, managed || have == 0
}

func merges(o *unstructured.Unstructured) bool {
	return o.GetAnnotations()[AnnotationDrift] == "merge" || o.GetLabels()[AnnotationDrift] == "merge"
}
