package snapshots

import (
	"errors"
	"testing"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/atollhq/atoll/internal/contract/owner"
	"github.com/atollhq/atoll/internal/contract/volume/api"
)

func TestSnapshotsCountAgainstATeamsQuota(t *testing.T) {
	const ofClass = ".storageclass.storage.k8s.io/requests.storage"
	for name, row := range map[string]struct {
		quota, entry, limit string
		full                bool // with one claim and one snapshot of 1Gi each
	}{
		"room for one more":   {owner.QuotaName, "requests.storage", "3Gi", false},
		"full":                {owner.QuotaName, "requests.storage", "2Gi", true},
		"over it already":     {owner.QuotaName, "requests.storage", "1Gi", true},
		"the class is full":   {owner.QuotaName, "replicated" + ofClass, "2Gi", true},
		"another class":       {owner.QuotaName, "nfs" + ofClass, "1Gi", false},
		"no limit on storage": {owner.QuotaName, "limits.memory", "1Gi", false},
		"no team's quota":     {"other", "requests.storage", "1Gi", false},
	} {
		t.Run(name, func(t *testing.T) {
			f := newFixture(t)
			spec := corev1.PersistentVolumeClaimSpec{VolumeName: "ledger", StorageClassName: new(api.ClassName)}
			spec.Resources.Requests = corev1.ResourceList{corev1.ResourceStorage: resource.MustParse("1Gi")}
			f.addClaim("ledger", spec)
			f.ready()
			_, err := f.quotas("shop").create(t.Context(), &corev1.ResourceQuota{
				TypeMeta: metav1.TypeMeta{APIVersion: "v1", Kind: "ResourceQuota"}, ObjectMeta: objectMeta("shop", row.quota),
				Spec: corev1.ResourceQuotaSpec{Hard: corev1.ResourceList{corev1.ResourceName(row.entry): resource.MustParse(row.limit)}},
			})
			must(t, err)

			spec.VolumeName = ""
			claim := &corev1.PersistentVolumeClaim{ObjectMeta: objectMeta("shop", "more"), Spec: spec}
			must(t, f.claims.Add(claim))
			if err := f.AdmitClaim(t.Context(), claim); errors.Is(err, api.ErrNoSpace) != row.full {
				t.Errorf("a further claim: %v", err)
			}
			claim.Spec.DataSource = &corev1.TypedLocalObjectReference{Kind: "VolumeSnapshot", Name: "a"}
			must(t, f.AdmitClaim(t.Context(), claim))
			must(t, f.claims.Delete(claim))

			f.addSnapshot("shop", "b", ofClaim("ledger"))
			// The fake API gives all contents the same UID, and so the volume that is ready.
			f.want("shop", "b", map[bool]string{false: "ready", true: "claims and snapshots would need 3Gi"}[row.full])
			f.want("shop", "a", "ready")
		})
	}
}
