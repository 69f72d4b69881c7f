package migrate

import (
	"testing"

	corev1 "k8s.io/api/core/v1"

	"github.com/atollhq/atoll/internal/checktest"
	"github.com/atollhq/atoll/internal/contract/volume/api"
	"github.com/atollhq/atoll/internal/releasedtest"
	"github.com/atollhq/atoll/pkg/volume/claims"
)

func TestStoredPlan(t *testing.T) {
	for _, name := range []string{"882947c5/site/migration.json", "993c5ade/site/migration.json"} {
		old := releasedtest.Object[*corev1.PersistentVolume](t, name)
		p, err := decodePlan(old)
		checktest.NoError(t, err)
		releasedtest.Whole(t, []byte(old.Annotations[claims.MigrationPlan]), p)
		if p.Claim.Name != "ledger" || p.Class.Provisioner != api.DriverName || p.Policy != corev1.PersistentVolumeReclaimDelete {
			t.Errorf("%s reads as %+v", name, p)
		}
	}
}
