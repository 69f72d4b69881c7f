package localpath_test

import (
	"strings"
	"testing"
	"testing/synctest"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

func TestClaimGrows(t *testing.T) {
	for _, row := range []struct {
		name, holder, request, want string
		warns                       bool
	}{
		{name: "on this node", holder: "n1", request: "2Gi", want: "2Gi"},
		{name: "beyond the free space", holder: "n1", request: "900Pi", want: "900Pi", warns: true},
		{name: "a volume of another provisioner", request: "2Gi", want: "1Gi"},
		{name: "a volume larger than its claim", holder: "n1", request: "500Mi", want: "1Gi"},
	} {
		t.Run(row.name, func(t *testing.T) {
			folder := t.TempDir()
			synctest.Test(t, func(t *testing.T) {
				size := corev1.ResourceList{corev1.ResourceStorage: resource.MustParse("1Gi")}
				pv := &corev1.PersistentVolume{
					ObjectMeta: metav1.ObjectMeta{Name: "pvc-uid-data", Annotations: map[string]string{"atoll.dev/node": row.holder}},
					Spec:       corev1.PersistentVolumeSpec{Capacity: size},
				}
				bound := claim("data", func(c *corev1.PersistentVolumeClaim) {
					c.Spec.VolumeName, c.Status = pv.Name, corev1.PersistentVolumeClaimStatus{Phase: corev1.ClaimBound, Capacity: size}
				})
				s := newSite(t, folder, node("n1", "host-1"), class(), pv, bound)
				defer s.stop()
				claims := s.client.CoreV1().PersistentVolumeClaims("shop")
				bound.Spec.Resources.Requests[corev1.ResourceStorage] = resource.MustParse(row.request)
				if _, err := claims.Update(t.Context(), bound, metav1.UpdateOptions{}); err != nil {
					t.Fatal(err)
				}
				if got := s.volume("data").Spec.Capacity.Storage().String(); got != row.want {
					t.Errorf("the volume has %s, want %s", got, row.want)
				}
				after, err := claims.Get(t.Context(), "data", metav1.GetOptions{})
				if err != nil || after.Status.Capacity.Storage().String() != row.want {
					t.Errorf("the claim has %v, %v; want %s", after.Status.Capacity.Storage(), err, row.want)
				}
				if events := s.events(); strings.Contains(events, "VolumeExceedsDisk") != row.warns {
					t.Errorf("events: %q", events)
				}
			})
		})
	}
}
