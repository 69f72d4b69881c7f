package report

import (
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"testing"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/metadata"
	"k8s.io/client-go/rest"
)

func TestReservedMemoryIsNotCountedTwice(t *testing.T) {
	const pod = `"metadata": {"namespace": "pos", "name": "till"}`
	answers := map[string]string{
		"/apis/metrics.k8s.io/v1beta1/nodes": `{"items": [{"metadata": {"name": "n1"}, "usage": {"memory": "800Mi"}}]}`,
		"/apis/metrics.k8s.io/v1beta1/pods":  `{"items": [{` + pod + `, "containers": [{"usage": {"memory": "200Mi"}}]}]}`,
		"/api/v1/pods":                       `{"apiVersion": "meta.k8s.io/v1", "kind": "PartialObjectMetadataList", "items": [{` + pod + `}]}`,
	}
	api := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		_, _ = fmt.Fprint(w, answers[r.URL.Path])
	}))
	defer api.Close()
	config := &rest.Config{Host: api.URL}
	for capacity, wantMiB := range map[string]int64{"1868Mi": 200, "1100Mi": 700} {
		node := &corev1.Node{Status: corev1.NodeStatus{
			Capacity:    corev1.ResourceList{"memory": resource.MustParse(capacity)},
			Allocatable: corev1.ResourceList{"memory": resource.MustParse("1000Mi")},
		}}
		node.Name = "n1"
		nodes := NewNodes(Config{Log: slog.New(slog.DiscardHandler)}, func() {})
		nodes.set(node)
		nodes.measure(t.Context(), kubernetes.NewForConfigOrDie(config), metadata.NewForConfigOrDie(config))
		if got := nodes.nodes["n1"].UsedMemory >> 20; got != wantMiB {
			t.Errorf("with a capacity of %s, %d MiB count as used; want %d", capacity, got, wantMiB)
		}
	}
}
