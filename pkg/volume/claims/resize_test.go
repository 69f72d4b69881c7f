package claims_test

import (
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"

	"github.com/atollhq/atoll/internal/contract/volume/api"
	"github.com/atollhq/atoll/internal/contract/volume/api/claimstatus"
	"github.com/atollhq/atoll/pkg/volume/claims"
)

func TestARefusedResizeShowsUntilItIsWithdrawn(t *testing.T) {
	claim := newClaim()
	pv := claims.VolumeObject(api.Volume{ID: "pvc-1", SizeBytes: 64 << 20}, claim, newClass())
	claim.Spec.VolumeName, claim.Status.Phase, claim.Status.Capacity = pv.Name, corev1.ClaimBound, pv.Spec.Capacity
	for _, step := range []struct {
		request, want string
		writes        bool
	}{
		{"900Gi", "cannot grow to 900Gi: not enough disk space", true},
		{"900Gi", "cannot grow to 900Gi", false},
		{"800Gi", "cannot grow to 800Gi", true},
		{"67108865", "", true},
		{"67108865", "", false},
	} {
		claim.Spec.Resources.Requests[corev1.ResourceStorage] = resource.MustParse(step.request)
		objects := []runtime.Object{claim, pv}
		client, _ := reconcile(t, volumes{}, objects, objects)
		wrote := len(client.Actions()) > 0
		var err error
		if claim, err = client.CoreV1().PersistentVolumeClaims("shop").Get(t.Context(), "db", metav1.GetOptions{}); err != nil {
			t.Fatal(err)
		}
		if wrote != step.writes || !strings.HasPrefix(claimstatus.ResizeFailure(claim), step.want) || (step.want == "" && len(claim.Status.Conditions) > 0) {
			t.Errorf("%+v: wrote %v, and the conditions are %v", step, wrote, claim.Status.Conditions)
		}
	}
}
