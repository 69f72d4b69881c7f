package retention

import (
	"maps"
	"slices"
	"strings"

	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"

	"github.com/atollhq/atoll/internal/contract/guarded"
)

// MayCascade reports whether Kubernetes or an operator may delete guarded objects together with o. Only the site can
// tell whether there are any.
func MayCascade(o Manifest) bool {
	switch id := idOf(o); id.Group + "/" + id.Kind {
	case "/Namespace", "apiextensions.k8s.io/CustomResourceDefinition", "groupsnapshot.storage.k8s.io/VolumeGroupSnapshot":
		return true
	case "apps/StatefulSet":
		whenDeleted, _, _ := unstructured.NestedString(o, "spec", "persistentVolumeClaimRetentionPolicy", "whenDeleted")
		return whenDeleted == "Delete"
	default:
		return ofOperator(id)
	}
}

// ofOperator reports whether an object's kind comes from neither Kubernetes nor atoll.
func ofOperator(o guarded.Object) bool {
	group := "." + o.Group
	return strings.Contains(o.Group, ".") && !strings.HasSuffix(group, ".k8s.io") && !strings.HasSuffix(group, ".atoll.dev")
}

// IsCustom reports whether an object is the custom resource of an operator.
func IsCustom(o Manifest) bool { return ofOperator(idOf(o)) }

// operandOf treats a custom resource as a workload. Its schema is unknown, so any string in its spec may name the
// Secret with a database's password.
func operandOf(o Manifest) (w *workload, ok bool) {
	id := idOf(o)
	if !ofOperator(id) {
		return nil, false
	}
	w = &workload{namespace: id.Namespace, names: map[guarded.Object]bool{}}
	for values := []any{o["spec"]}; len(values) > 0; values = values[1:] {
		switch v := values[0].(type) {
		case map[string]any:
			values = slices.AppendSeq(values, maps.Values(v))
		case []any:
			values = append(values, v...)
		case string:
			w.refer("Secret", v)
			w.refer("ConfigMap", v)
		}
	}
	return w, true
}
