package migrate_test

import (
	"errors"
	"testing"
	"testing/synctest"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"

	"github.com/atollhq/atoll/internal/contract/volume/api"
	"github.com/atollhq/atoll/pkg/volume/migrate"
)

// newSwap treats the cluster's volume "local" as a replicated one. edit may change the claim.
func newSwap(t *testing.T, edit func(*corev1.PersistentVolumeClaim)) *cluster {
	c := newCluster(t)
	claim := c.claim()
	claim.Annotations = map[string]string{"pv.kubernetes.io/bound-by-controller": "yes"}
	edit(claim)
	must(t, c.client.Tracker().Update(corev1.SchemeGroupVersion.WithResource("persistentvolumeclaims"), claim, "shop"))
	return c
}

func (c *cluster) swap(begin error) error {
	return (&migrate.Migrator{Client: c.client}).Swap(c.t.Context(), "local", api.Volume{ID: "restored", SizeBytes: 1 << 30}, c, func() error { return begin })
}

func TestASwapSurvivesACrashAtEveryRequest(t *testing.T) {
	for _, eager := range []bool{false, true} {
		for crashAt, crashed := 1, true; crashed; crashAt++ {
			synctest.Test(t, func(t *testing.T) {
				c := newSwap(t, func(*corev1.PersistentVolumeClaim) {})
				c.eager, c.crashAt = eager, crashAt
				crashed = c.swap(nil) != nil
				c.controllers()
				for _, pv := range c.volumes() {
					released := c.claim() == nil || c.claim().UID != "old" || c.claim().DeletionTimestamp != nil
					if pv.Name == "local" && released && pv.Spec.PersistentVolumeReclaimPolicy != "Retain" {
						t.Fatalf("a crash at request %d lets Kubernetes delete the former content", crashAt)
					}
				}
				c.crashAt = 0
				must(t, c.swap(nil))
				claim, volumes := c.claim(), c.volumes()
				if claim.Spec.VolumeName != "restored" || len(claim.Finalizers) > 0 || c.running() || len(volumes) != 1 || volumes[0].Spec.PersistentVolumeReclaimPolicy != "Delete" {
					t.Fatalf("after a crash at request %d: %v, %v", crashAt, claim, volumes)
				}
			})
		}
	}
}

func TestASwapThatIsRefusedStopsNothing(t *testing.T) {
	for name, row := range map[string]struct {
		edit          func(*corev1.PersistentVolumeClaim)
		closed        string
		begin         error
		wantPermanent bool
	}{
		"a named volume":      {edit: func(c *corev1.PersistentVolumeClaim) { c.Annotations = nil }, wantPermanent: true},
		"a foreign finalizer": {edit: func(c *corev1.PersistentVolumeClaim) { c.Finalizers = []string{"example.com/hold"} }, wantPermanent: true},
		"a larger request": {edit: func(c *corev1.PersistentVolumeClaim) {
			c.Spec.Resources.Requests["storage"] = resource.MustParse("2Gi")
		}, wantPermanent: true},
		"another operation": {edit: func(*corev1.PersistentVolumeClaim) {}, closed: "a reboot"},
		"cancelled":         {edit: func(*corev1.PersistentVolumeClaim) {}, begin: errors.New("cancelled")},
	} {
		c := newSwap(t, row.edit)
		c.closed = row.closed
		err := c.swap(row.begin)
		if err == nil || errors.Is(err, api.ErrInvalid) != row.wantPermanent || !c.running() || c.turn.Load() || c.claim().DeletionTimestamp != nil || len(c.volumes()) != 1 {
			t.Errorf("%s: %v; the pod runs: %t", name, err, c.running())
		}
	}
}
