package rolling

import (
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes/fake"
)

func TestAServerWithoutItsLabelIsNoAgent(t *testing.T) {
	u := Upgrade{
		API:     fake.NewClientset(&corev1.Node{ObjectMeta: metav1.ObjectMeta{Name: "n1"}}),
		Say:     func(step string) { t.Error(step) },
		servers: []server{{name: "n1"}},
	}
	var did Result
	if err := u.agents(t.Context(), &did); err != nil || did.Agents != nil {
		t.Errorf("%v, %+v", err, did)
	}
}
