package migrate

import (
	"testing"

	corev1 "k8s.io/api/core/v1"
	storagev1 "k8s.io/api/storage/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/atollhq/atoll/internal/contract/volume/api"
	"github.com/atollhq/atoll/pkg/internal/volume/claims"
	"github.com/atollhq/atoll/tests/compat/recorder"
)

func TestRecorder(t *testing.T) {
	size := corev1.ResourceList{corev1.ResourceStorage: resource.MustParse("1Gi")}
	text := recorder.Value(format.Marshal(plan{
		Claim: &corev1.PersistentVolumeClaim{
			ObjectMeta: metav1.ObjectMeta{Namespace: "shop", Name: "ledger", UID: "claim-uid"},
			Spec:       corev1.PersistentVolumeClaimSpec{Resources: corev1.VolumeResourceRequirements{Requests: size}},
		},
		Class: &storagev1.StorageClass{ObjectMeta: metav1.ObjectMeta{Name: api.ClassName}, Provisioner: api.DriverName},
		Spec:  recorder.Fill(api.Spec{}), Policy: corev1.PersistentVolumeReclaimDelete,
	}))(t)
	recorder.SaveJSON(t, "site/migration.json", corev1.PersistentVolume{ObjectMeta: metav1.ObjectMeta{
		Name: "pvc-1", Annotations: map[string]string{claims.MigrationPlan: string(text)},
	}})
}
