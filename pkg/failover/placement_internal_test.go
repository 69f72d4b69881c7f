package failover

import (
	"fmt"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	corelisters "k8s.io/client-go/listers/core/v1"
	"k8s.io/client-go/tools/cache"
)

func TestPlan(t *testing.T) {
	memory := func(amount string) corev1.ResourceList {
		return corev1.ResourceList{corev1.ResourceMemory: resource.MustParse(amount)}
	}
	node := func(name string, taints ...corev1.Taint) *corev1.Node {
		return &corev1.Node{
			ObjectMeta: metav1.ObjectMeta{Name: name, Labels: map[string]string{corev1.LabelHostname: name}}, Spec: corev1.NodeSpec{Taints: taints},
			Status: corev1.NodeStatus{Allocatable: memory("1Gi"), Conditions: []corev1.NodeCondition{{Type: corev1.NodeReady, Status: "True"}}},
		}
	}
	pod := func(name, kind, on, request string, change ...func(*corev1.Pod)) *corev1.Pod {
		p := &corev1.Pod{
			ObjectMeta: metav1.ObjectMeta{
				Name: name, Namespace: "shop", UID: types.UID(name), OwnerReferences: []metav1.OwnerReference{{Kind: kind, Controller: new(true)}},
			},
			Spec: corev1.PodSpec{NodeName: on, Containers: []corev1.Container{{Resources: corev1.ResourceRequirements{Requests: memory(request)}}}},
		}
		for _, c := range change {
			c(p)
		}
		return p
	}
	pinned := func(p *corev1.Pod) { p.Spec.NodeSelector = map[string]string{corev1.LabelHostname: "sick"} }
	tolerant := func(p *corev1.Pod) { p.Spec.Tolerations = []corev1.Toleration{{Operator: corev1.TolerationOpExists}} }
	db := pod("needed-db", "StatefulSet", "sick", "600Mi")
	for _, row := range []struct {
		name string
		pods []*corev1.Pod
		sole []string
		want string
	}{
		{"all that can move does", []*corev1.Pod{db, pod("web", "ReplicaSet", "sick", "1Mi")}, nil, "[needed-db] [web] "},
		{"jobs, daemons and pinned pods stay", []*corev1.Pod{
			db, pod("job", "Job", "sick", "1Mi"), pod("agent", "DaemonSet", "sick", "1Mi"), pod("screen", "ReplicaSet", "sick", "1Mi", pinned),
		}, nil, "[needed-db] [] "},
		{"the database displaces, and other pods do not", []*corev1.Pod{
			db, pod("web", "ReplicaSet", "sick", "600Mi"), pod("board", "ReplicaSet", "large", "900Mi"),
		}, nil, "[needed-db] [] "},
		{"the other server is full of needed pods", []*corev1.Pod{db, pod("needed-till", "ReplicaSet", "large", "900Mi")}, nil,
			"[] [] no other node can run shop/needed-db"},
		{"a stranded pod that is not needed holds nothing", []*corev1.Pod{db, pod("cache", "StatefulSet", "sick", "1Mi", pinned)}, nil, "[needed-db cache] [] "},
		{"nothing would gain", []*corev1.Pod{pod("cache", "StatefulSet", "sick", "1Mi", pinned)}, nil, "[] [] no other node can run shop/cache"},
		{"it would come straight back", []*corev1.Pod{pod("needed-db", "StatefulSet", "sick", "1Mi", tolerant)}, nil,
			"[] [] no other node can run shop/needed-db"},
		{"the only current copy", []*corev1.Pod{db}, []string{"sales"}, "[] [] no other server has a current copy of sales"},
	} {
		pods := cache.NewIndexer(cache.MetaNamespaceKeyFunc, nil)
		for _, p := range row.pods {
			err := pods.Add(p)
			if err != nil {
				t.Fatal(err)
			}
		}
		p := placement{
			nodes: []*corev1.Node{node("sick"), node("large"), node("small", corev1.Taint{Key: "small", Effect: corev1.TaintEffectNoSchedule})},
			pods:  row.pods, storage: listers{pods: corelisters.NewPodLister(pods)}, soleCopies: row.sole,
			needed: func(p *corev1.Pod) bool { return strings.HasPrefix(p.Name, "needed") },
		}.plan("sick")
		if got := fmt.Sprintf("%v %v %s", p.stop, p.leave, p.held); got != row.want {
			t.Errorf("%s: %q, want %q", row.name, got, row.want)
		}
	}
}
