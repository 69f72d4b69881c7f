package endpoints

import (
	"testing"

	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

func TestWithdrawnDNSIsTheLastResortWithoutQuorum(t *testing.T) {
	up := nodeState{report: &report{}}
	for _, c := range []struct {
		name string
		o    observation
		want string
	}{
		{"a published endpoint is left", observation{"n1": up, "n2": up}, addrB},
		{"the published endpoint is down", observation{"n1": up, "n2": {failures: failuresUntilDown}}, addrA},
		{"atoll runs on neither node", observation{"n1": {report: &report{}, stopped: true}, "n2": {stopped: true}}, ""},
	} {
		t.Run(c.name, func(t *testing.T) {
			s := stored{services: []*corev1.Service{{ObjectMeta: metav1.ObjectMeta{Namespace: "kube-system", Name: "kube-dns"}}}}
			for node, address := range map[string]string{"n1": addrA, "n2": addrB} {
				e := discoveryv1.Endpoint{Addresses: []string{address}, NodeName: &node}
				setConditions(&e, node == "n2", node == "n2")
				slice := &discoveryv1.EndpointSlice{AddressType: discoveryv1.AddressTypeIPv4, Endpoints: []discoveryv1.Endpoint{e}}
				slice.Namespace, slice.Name = "kube-system", "kube-dns-"+node
				slice.Ports = []discoveryv1.EndpointPort{{Port: new(int32(8080))}} // readyEndpoints leaves this port out
				slice.Labels = map[string]string{discoveryv1.LabelServiceName: "kube-dns", discoveryv1.LabelManagedBy: "atoll"}
				s.slices = append(s.slices, slice)
			}
			if got := readyEndpoints(correctSlices(s, c.o)); got != c.want {
				t.Errorf("ready are %q, want %q", got, c.want)
			}
			if got := readyEndpoints(s.slices); got != addrB {
				t.Errorf("the stored slices were modified: ready are %q", got)
			}
		})
	}
}
