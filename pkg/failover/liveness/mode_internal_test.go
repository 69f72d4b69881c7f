package liveness

import (
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	corelisters "k8s.io/client-go/listers/core/v1"
	"k8s.io/client-go/tools/cache"

	"github.com/atollhq/atoll/internal/contract/settings"
	"github.com/atollhq/atoll/pkg/node/registration"
	"github.com/atollhq/atoll/pkg/upgrade/rolling"
)

func TestMode(t *testing.T) {
	for _, row := range []struct {
		newSite bool
		set     settings.Failover
		peer    string
		quick   bool
	}{
		{true, "", "2", true}, {true, settings.FailoverPatient, "2", false}, {true, "", "1", false},
		{false, "", "2", false}, {false, settings.FailoverQuick, "2", true}, {false, settings.FailoverQuick, "1", false},
	} {
		nodes := cache.NewIndexer(cache.MetaNamespaceKeyFunc, nil)
		for name, version := range map[string]string{"self": "2", "peer": row.peer, "agent": "1"} {
			node := &corev1.Node{ObjectMeta: metav1.ObjectMeta{Name: name, Annotations: map[string]string{rolling.VersionAnnotation: version}}}
			if name != "agent" {
				node.Labels = map[string]string{registration.ServerLabel: ""}
			}
			if err := nodes.Add(node); err != nil {
				t.Fatal(err)
			}
		}
		mode := Mode{Nodes: corelisters.NewNodeLister(nodes), Version: "2", Settings: func() (d settings.Document) {
			d.Accepted.Spec.Failover = row.set
			return d
		}}
		if mode.quickByDefault.Store(row.newSite); mode.Quick() != row.quick {
			t.Errorf("%+v: quick is %t", row, !row.quick)
		}
	}
}
