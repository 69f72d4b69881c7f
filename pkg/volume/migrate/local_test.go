package migrate_test

import (
	"testing"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes/fake"
	listers "k8s.io/client-go/listers/core/v1"
	"k8s.io/client-go/tools/cache"

	"github.com/atollhq/atoll/internal/contract/volume/api"
	"github.com/atollhq/atoll/internal/contract/volume/expendable"
	"github.com/atollhq/atoll/pkg/volume/claims"
	"github.com/atollhq/atoll/pkg/volume/migrate"
)

func managing(spec string) []metav1.ManagedFieldsEntry {
	return []metav1.ManagedFieldsEntry{{Manager: "helm", FieldsV1: metav1.NewFieldsV1(`{"f:spec":{` + spec + `}}`)}}
}

func TestLocalByDefault(t *testing.T) {
	volumes, nodes := cache.NewIndexer(cache.MetaNamespaceKeyFunc, nil), cache.NewIndexer(cache.MetaNamespaceKeyFunc, nil)
	must(t, volumes.Add(&corev1.PersistentVolume{ObjectMeta: metav1.ObjectMeta{Name: "replicated"}}))
	for name, labels := range map[string]map[string]string{"server": {"node-role.kubernetes.io/control-plane": "true"}, "agent": nil} {
		must(t, nodes.Add(&corev1.Node{ObjectMeta: metav1.ObjectMeta{Name: name, Labels: labels}}))
		must(t, volumes.Add(&corev1.PersistentVolume{
			ObjectMeta: metav1.ObjectMeta{Name: name, Annotations: map[string]string{"atoll.dev/node": name}},
			Spec:       corev1.PersistentVolumeSpec{PersistentVolumeSource: corev1.PersistentVolumeSource{Local: &corev1.LocalVolumeSource{}}},
		}))
	}
	objects := claims.Objects{Volumes: listers.NewPersistentVolumeLister(volumes), Nodes: listers.NewNodeLister(nodes)}
	client := fake.NewClientset(&appsv1.StatefulSet{
		ObjectMeta: metav1.ObjectMeta{Namespace: "shop", Name: "cache", Annotations: map[string]string{expendable.Annotation: "accepted"}},
		Spec:       appsv1.StatefulSetSpec{VolumeClaimTemplates: []corev1.PersistentVolumeClaim{{ObjectMeta: metav1.ObjectMeta{Name: "data"}}}},
	})
	type claim = corev1.PersistentVolumeClaim
	for name, row := range map[string]struct {
		change func(*claim)
		want   int
	}{
		"the default of 0.6":        {func(*claim) {}, 1},
		"a mark has been removed":   {func(c *claim) { c.Spec.StorageClassName = new(api.AutomaticClass) }, 1},
		"local-path by name":        {func(c *claim) { c.ManagedFields = managing(`"f:storageClassName":{}`) }, 0},
		"no record of who wrote it": {func(c *claim) { c.ManagedFields = nil }, 0},
		"a default of the site":     {func(c *claim) { c.Spec.StorageClassName = new("fast") }, 0},
		"on an agent":               {func(c *claim) { c.Spec.VolumeName = "agent" }, 0},
		"moved":                     {func(c *claim) { c.Spec.VolumeName = "replicated" }, 0},
		"unbound":                   {func(c *claim) { c.Spec.VolumeName = "" }, 0},
		"expendable":                {func(c *claim) { c.Name = "data-cache-0" }, 0},
	} {
		c := newClaim()
		c.Spec.VolumeName, c.ManagedFields = "server", managing(`"f:resources":{}`)
		row.change(c)
		if got, err := migrate.LocalByDefault(t.Context(), client, objects, []claim{*c}); err != nil || len(got) != row.want {
			t.Errorf("%s: %d claims, %v", name, len(got), err)
		}
	}
}
