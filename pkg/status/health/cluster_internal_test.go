package health

import (
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"
	dynamicfake "k8s.io/client-go/dynamic/fake"
	"k8s.io/client-go/kubernetes/fake"

	"github.com/atollhq/atoll/pkg/status"
	"github.com/atollhq/atoll/pkg/upgrade/rolling"
)

// The status page says why a site is not upgraded, with or without a hub, and which node runs which version.
func TestVersionsOnTheStatusPage(t *testing.T) {
	node := func(name, version string) *corev1.Node {
		return &corev1.Node{ObjectMeta: metav1.ObjectMeta{Name: name, Annotations: map[string]string{rolling.VersionAnnotation: version}}}
	}
	c := Cluster{
		Controller: fake.NewClientset(node("n1", "v1"), node("n2", "v2"), &corev1.Node{ObjectMeta: metav1.ObjectMeta{Name: "older"}}),
		Versions: dynamicfake.NewSimpleDynamicClient(runtime.NewScheme(), &unstructured.Unstructured{Object: map[string]any{
			"apiVersion": "atoll.dev/v1", "kind": "ClusterVersion", "metadata": map[string]any{"name": rolling.VersionName}, "spec": map[string]any{"version": "v2"},
			"status": map[string]any{"conditions": []any{map[string]any{"type": rolling.Stalled, "status": "True", "message": "it does not work on n1"}}},
		}}),
	}
	r := &status.Report{Version: "v1", Servers: []status.Server{{Name: "n1"}, {Name: "n2"}}}
	r.Problems = c.versionProblems(t.Context(), r)
	r.Conclude()
	if len(r.Problems) != 2 || !strings.Contains(r.Problems[0].Text, "not upgraded to v2: it does not work on n1") || !strings.HasSuffix(r.Problems[1].Text, ": n2 v2") {
		t.Errorf("the problems are %+v", r.Problems)
	}
	if !r.Healthy || r.Servers[0].Version != "v1" || r.Servers[1].Version != "v2" { // an unhealthy node could not roll back
		t.Errorf("the report is %+v", r)
	}
}
