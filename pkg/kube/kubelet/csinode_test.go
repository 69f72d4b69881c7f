package kubelet

import (
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes/fake"
)

func TestADriverRegistersAfterTheGlobalWasSetAgain(t *testing.T) {
	client := fake.NewClientset(&corev1.Node{ObjectMeta: metav1.ObjectMeta{Name: "n1", UID: "uid-1"}})
	for range 2 {
		claimCSI(csiHost{node: "n1", client: client})
		initCSINode(t.Context(), csiNodeManager)
	}
	if err := csiNodeManager.InstallCSIDriver("driver.example", "n1", 0, nil); err != nil {
		t.Fatal(err)
	}
	got, err := client.StorageV1().CSINodes().Get(t.Context(), "n1", metav1.GetOptions{})
	if err != nil || got.OwnerReferences[0].UID != "uid-1" || len(got.Spec.Drivers) != 1 {
		t.Errorf("%+v: %v", got, err)
	}
}
