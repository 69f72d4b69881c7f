package shimgroups

import (
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	listers "k8s.io/client-go/listers/core/v1"
	"k8s.io/client-go/tools/cache"

	"github.com/atollhq/atoll/tests/compat/recorder"
)

// The pods till1 and scale1 share a shim, and till2 has its own.
func TestRecorder(t *testing.T) {
	pods, namespaces := cache.NewIndexer(cache.MetaNamespaceKeyFunc, nil), cache.NewIndexer(cache.MetaNamespaceKeyFunc, nil)
	recorder.Must(t, namespaces.Add(&corev1.Namespace{ObjectMeta: metav1.ObjectMeta{Name: "shop"}}))
	g := &Groups{dir: t.TempDir(), pods: listers.NewPodLister(pods), namespaces: listers.NewNamespaceLister(namespaces), synced: func() bool { return true }}
	for _, pod := range []*corev1.Pod{replica("shop", "till", "1"), replica("shop", "scale", "1"), replica("shop", "till", "2")} {
		recorder.Must(t, pods.Add(pod))
		recorder.Must(t, g.Assign(t.Context(), pod.UID))
	}
	recorder.SaveArchive(t, "site/shim-groups.tar.zst", g.dir)
}

func replica(namespace, app, hash string) *corev1.Pod {
	return &corev1.Pod{ObjectMeta: metav1.ObjectMeta{
		Namespace: namespace, Name: app + hash, UID: types.UID(app + hash), Labels: map[string]string{"pod-template-hash": hash},
		OwnerReferences: []metav1.OwnerReference{{Kind: "ReplicaSet", Name: app + "-" + hash, Controller: new(true)}},
	}}
}
