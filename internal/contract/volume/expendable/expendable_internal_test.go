package expendable

import (
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

func TestWhichClaimsAreNeeded(t *testing.T) {
	accepted := map[string]string{Annotation: "accepted"}
	mounts := []corev1.Volume{{PersistentVolumeClaim: &corev1.PersistentVolumeClaimVolumeSource{ClaimName: "data-db-0"}}}
	templates := []corev1.PersistentVolumeClaim{{Name: "data"}}
	meta := func(namespace, name string, annotations map[string]string) *metav1.ObjectMeta {
		return &metav1.ObjectMeta{Namespace: namespace, Name: name, Annotations: annotations}
	}
	cache, till := workload{meta: meta("shop", "cache", accepted), volumes: mounts}, workload{meta: meta("shop", "till", nil), volumes: mounts}
	for name, row := range map[string]struct {
		change    func(*corev1.PersistentVolumeClaim)
		workloads []workload
		needed    bool
	}{
		"unused":  {needed: true},
		"unbound": {change: func(c *corev1.PersistentVolumeClaim) { c.Spec.VolumeName = "" }},
		"marked":  {change: func(c *corev1.PersistentVolumeClaim) { c.Annotations = accepted }, workloads: []workload{till}},
		"ephemeral": {change: func(c *corev1.PersistentVolumeClaim) {
			c.OwnerReferences = []metav1.OwnerReference{{Kind: "Pod", Controller: new(true)}}
		}},
		"of a marked Deployment":  {workloads: []workload{cache}},
		"shared with another":     {workloads: []workload{cache, till}, needed: true},
		"of a marked StatefulSet": {workloads: []workload{{meta: meta("shop", "db", accepted), templates: templates}}},
		"of another StatefulSet":  {workloads: []workload{{meta: meta("shop", "d", accepted), templates: templates}}, needed: true},
		"of another namespace":    {workloads: []workload{{meta: meta("office", "cache", accepted), volumes: mounts}}, needed: true},
	} {
		claim := corev1.PersistentVolumeClaim{ObjectMeta: *meta("shop", "data-db-0", nil), Spec: corev1.PersistentVolumeClaimSpec{VolumeName: "v"}}
		if row.change != nil {
			row.change(&claim)
		}
		got := classify([]corev1.PersistentVolumeClaim{claim}, row.workloads)
		if (len(got.Needed) == 1) != row.needed || len(got.Needed)+len(got.Expendable) != 1 {
			t.Errorf("%s: %+v", name, got)
		}
	}
}
