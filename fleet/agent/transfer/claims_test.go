package transfer

import (
	"testing"

	corev1 "k8s.io/api/core/v1"
	storagev1 "k8s.io/api/storage/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/client/fake"

	volumeapi "github.com/atollhq/atoll/internal/contract/volume/api"
)

func TestOnlyAReplicatedVolumeCountsAsRestored(t *testing.T) {
	for saved, want := range map[string]string{"local-path": "replicated", "": "replicated", "till": "till", "of-an-app": "of-an-app"} {
		c := fake.NewClientBuilder().WithObjects(
			&storagev1.StorageClass{ObjectMeta: metav1.ObjectMeta{Name: "local-path"}, Provisioner: "atoll.dev/local-path"},
			&storagev1.StorageClass{ObjectMeta: metav1.ObjectMeta{Name: "till"}, Provisioner: volumeapi.DriverName},
			&corev1.PersistentVolume{ObjectMeta: metav1.ObjectMeta{Name: "directory"}},
		).Build()
		claim := Claim{Namespace: "shop", Name: "data", Object: &unstructured.Unstructured{Object: map[string]any{"spec": map[string]any{"storageClassName": saved}}}}
		if _, err := RestoreClaim(t.Context(), c, claim, "r1", "n1"); err != nil {
			t.Fatal(err)
		}
		live := &corev1.PersistentVolumeClaim{}
		if err := c.Get(t.Context(), client.ObjectKey{Namespace: "shop", Name: "data"}, live); err != nil || *live.Spec.StorageClassName != want {
			t.Fatalf("a claim saved with class %q is restored as %+v, want class %s: %v", saved, live.Spec, want, err)
		}

		live.Spec.VolumeName = "directory"
		if err := c.Update(t.Context(), live); err != nil {
			t.Fatal(err)
		}
		live.Status.Phase = corev1.ClaimBound
		if err := c.Status().Update(t.Context(), live); err != nil {
			t.Fatal(err)
		}
		if state, err := RestoreClaim(t.Context(), c, claim, "r1", "n1"); err == nil || state.Filled {
			t.Errorf("a claim that is bound to a directory counts as restored: %+v, %v", state, err)
		}
	}
}
