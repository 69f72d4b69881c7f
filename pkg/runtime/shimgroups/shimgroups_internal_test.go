package shimgroups

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	listers "k8s.io/client-go/listers/core/v1"
	"k8s.io/client-go/tools/cache"

	"github.com/atollhq/atoll/internal/contract/owner"
)

// replica returns a Deployment's pod. Each has its own ReplicaSet, as during an update.
func replica(namespace, app, hash string) *corev1.Pod {
	return &corev1.Pod{ObjectMeta: metav1.ObjectMeta{
		Namespace: namespace, Name: app + hash, UID: types.UID(app + hash), Labels: map[string]string{"pod-template-hash": hash},
		OwnerReferences: []metav1.OwnerReference{{Kind: "ReplicaSet", Name: app + "-" + hash, Controller: new(true)}},
	}}
}

func TestPodsThatKeepTheirOwnShim(t *testing.T) {
	volume := func(v corev1.VolumeSource) func(*corev1.Pod) {
		return func(p *corev1.Pod) { p.Spec.Volumes = []corev1.Volume{{VolumeSource: v}} }
	}
	for name, change := range map[string]func(*corev1.Pod){
		"claim":        volume(corev1.VolumeSource{PersistentVolumeClaim: &corev1.PersistentVolumeClaimVolumeSource{}}),
		"hostPath":     volume(corev1.VolumeSource{HostPath: &corev1.HostPathVolumeSource{}}),
		"NFS":          volume(corev1.VolumeSource{NFS: &corev1.NFSVolumeSource{}}),
		"StatefulSet":  func(p *corev1.Pod) { p.OwnerReferences[0].Kind = "StatefulSet" },
		"Job":          func(p *corev1.Pod) { p.OwnerReferences[0].Kind = "Job" },
		"bare":         func(p *corev1.Pod) { p.OwnerReferences = nil },
		"system":       func(p *corev1.Pod) { p.Namespace = "kube-system" },
		"RuntimeClass": func(p *corev1.Pod) { p.Spec.RuntimeClassName = new("other") },
		"device":       func(p *corev1.Pod) { p.Spec.ResourceClaims = []corev1.PodResourceClaim{{}} },
		"device by request": func(p *corev1.Pod) {
			requests := corev1.ResourceList{"deviceclass.resource.kubernetes.io/scanner": resource.MustParse("1")}
			p.Spec.Containers = []corev1.Container{{Resources: corev1.ResourceRequirements{Requests: requests}}}
		},
		"privileged": func(p *corev1.Pod) {
			p.Spec.InitContainers = []corev1.Container{{SecurityContext: &corev1.SecurityContext{Privileged: new(true)}}}
		},
		"opted out": func(p *corev1.Pod) { p.Annotations = map[string]string{ownShim: "true"} },
	} {
		pod := replica("shop", "till", "1")
		before := mayShare(pod)
		change(pod)
		if !before || mayShare(pod) {
			t.Errorf("%s: may share %v before and %v after", name, before, mayShare(pod))
		}
	}
}

func TestAssign(t *testing.T) {
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	pods, namespaces := cache.NewIndexer(cache.MetaNamespaceKeyFunc, nil), cache.NewIndexer(cache.MetaNamespaceKeyFunc, nil)
	for name, team := range map[string]string{"shop": "", "signs": "", "loyalty": "vendor"} {
		must(namespaces.Add(&corev1.Namespace{ObjectMeta: metav1.ObjectMeta{Name: name, Labels: map[string]string{owner.TeamLabel: team}}}))
	}
	g := &Groups{dir: t.TempDir(), pods: listers.NewPodLister(pods), namespaces: listers.NewNamespaceLister(namespaces), synced: func() bool { return true }}
	start := func(namespace, app, hash string) {
		pod := replica(namespace, app, hash)
		must(pods.Add(pod))
		must(g.Assign(t.Context(), pod.UID))
	}
	want := func(want string) {
		t.Helper()
		groups, err := g.without("")
		must(err)
		var got []string
		for _, group := range groups {
			var names []string
			for _, pod := range group {
				names = append(names, pod.Name)
			}
			got = append(got, fmt.Sprint(names))
		}
		slices.Sort(got)
		if strings.Join(got, "") != want {
			t.Fatalf("groups %v, want %s", got, want)
		}
	}
	start("shop", "till", "1")
	start("signs", "a", "1")
	start("shop", "till", "2")
	start("loyalty", "points", "1")
	start("unknown", "stranger", "1")
	want("[a1 till1][points1][till2]")
	for _, app := range "bcdefgh" {
		start("shop", string(app), "1")
	}
	want("[a1 b1 c1 d1 e1 f1 g1 till1][h1 till2][points1]")
	must(pods.Delete(replica("shop", "till", "1")))
	start("shop", "till", "3")
	start("shop", "till", "3") // a new sandbox of the same pod
	want("[a1 b1 c1 d1 e1 f1 g1 till3][h1 till2][points1]")
}
