package claims_test

import (
	"fmt"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"

	"github.com/atollhq/atoll/internal/contract/volume/api"
	"github.com/atollhq/atoll/pkg/volume/claims"
)

func TestNodeAffinityFollowsATiedVolume(t *testing.T) {
	for _, row := range []struct {
		name, volume string
		exists       bool
		want         string
	}{
		{"the volume has moved", "pvc-1", true, "Retain [n3]"},
		{"the move was interrupted", "pvc-1", false, "Delete [n3]"},
		{"a lost claim names another claim's volume", "pvc-2", false, "not found"},
	} {
		claim := newClaim()
		claim.Spec.VolumeName, claim.Status.Phase = row.volume, corev1.ClaimLost
		objects := []runtime.Object{claim}
		if row.exists {
			pv := claims.VolumeObject(api.Volume{ID: row.volume, TiedTo: "n2"}, claim, newClass())
			pv.Spec.PersistentVolumeReclaimPolicy, pv.Finalizers = corev1.PersistentVolumeReclaimRetain, nil
			objects = append(objects, pv)
		}
		site := volumes{row.volume: {ID: row.volume, TiedTo: "n3"}}
		client, _ := reconcile(t, site, objects, objects)
		pv, err := client.CoreV1().PersistentVolumes().Get(t.Context(), row.volume, metav1.GetOptions{})
		got := fmt.Sprint(err)
		if err == nil {
			got = fmt.Sprintf("%s %s", pv.Spec.PersistentVolumeReclaimPolicy, pv.Spec.NodeAffinity.Required.NodeSelectorTerms[0].MatchExpressions[1].Values)
		}
		if !strings.Contains(got, row.want) {
			t.Errorf("%s: got %s", row.name, got)
		}
	}
}

func TestATiedVolumeWaitsForItsPod(t *testing.T) {
	class := newClass()
	class.Parameters = map[string]string{"copies": "1"}
	if _, err := claims.SpecOf(newClaim(), class); err == nil || !strings.Contains(api.Sentence(err), "WaitForFirstConsumer") {
		t.Errorf("got %v", err)
	}
}
