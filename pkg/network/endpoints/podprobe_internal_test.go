package endpoints

import (
	"testing"

	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/atollhq/atoll/pkg/network/podprobe"
)

func TestAvoidFailingNodes(t *testing.T) {
	for _, row := range []struct {
		name, self, clusterIP string
		otherReady, wantReady bool
	}{
		{"another pod serves", "n2", "10.43.0.5", true, false},
		{"the last pod stays", "n2", "10.43.0.5", false, true},
		{"headless", "n2", corev1.ClusterIPNone, true, true},
		{"the failing node's own view", "n1", "10.43.0.5", true, true},
	} {
		shared := &discoveryv1.EndpointSlice{
			ObjectMeta: metav1.ObjectMeta{Labels: map[string]string{discoveryv1.LabelServiceName: "web"}},
			Endpoints: []discoveryv1.Endpoint{
				{NodeName: new("n1")}, {NodeName: new("n2"), Conditions: discoveryv1.EndpointConditions{Ready: &row.otherReady}},
			},
		}
		fault := map[string]string{podprobe.Annotation: podprobe.Fault{Services: true}.Encode("")}
		s := stored{
			services: []*corev1.Service{{ObjectMeta: metav1.ObjectMeta{Name: "web"}, Spec: corev1.ServiceSpec{ClusterIP: row.clusterIP}}},
			slices:   []*discoveryv1.EndpointSlice{shared},
			nodes:    []*corev1.Node{{ObjectMeta: metav1.ObjectMeta{Name: "n1", Annotations: fault}}},
		}
		s.avoidFailingNodes(row.self)
		got := s.slices[0].Endpoints
		if endpointReady(got[0]) != row.wantReady || endpointReady(got[1]) != row.otherReady || !endpointReady(shared.Endpoints[0]) {
			t.Errorf("%s: the view has %v, and the informer %v", row.name, got, shared.Endpoints)
		}
	}
}
