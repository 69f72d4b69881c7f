package health

import (
	"testing"

	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
)

func TestAnUpdateExplainsOnlyThePodsThatItReplaced(t *testing.T) {
	for _, row := range []struct {
		kind                     string
		replicas, updated, ready int64
		want                     bool
	}{
		{"Deployment", 2, 2, 0, true},
		{"Deployment", 3, 1, 2, false},
		{"Deployment", 3, 1, 0, false},
		{"StatefulSet", 1, 0, 0, true},
	} {
		status := map[string]any{"replicas": row.replicas, "updatedReplicas": row.updated, "readyReplicas": row.ready}
		if replacedAllReady(&unstructured.Unstructured{Object: map[string]any{"kind": row.kind, "status": status}}) != row.want {
			t.Errorf("%+v", row)
		}
	}
}
