package failover

import (
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

func TestDescribeDead(t *testing.T) {
	died := time.Now()
	node := &corev1.Node{ObjectMeta: metav1.ObjectMeta{Name: "c"}}
	node.Status.Conditions = []corev1.NodeCondition{{Type: corev1.NodeReady, LastTransitionTime: metav1.NewTime(died)}}
	pod := func(kind, node string, after time.Duration, ready corev1.ConditionStatus) *corev1.Pod {
		p := &corev1.Pod{Spec: corev1.PodSpec{NodeName: node}}
		p.Namespace, p.Name, p.CreationTimestamp = "shop", kind, metav1.NewTime(died.Add(after))
		p.OwnerReferences = []metav1.OwnerReference{{Kind: kind, Controller: new(true)}}
		p.Status.Conditions = []corev1.PodCondition{{Type: corev1.PodReady, Status: ready}}
		return p
	}
	moved := pod("ReplicaSet", "a", 3*time.Second, "True")
	const waiting = "; pods that are not ready on any other node: shop/StatefulSet"
	for name, row := range map[string]struct {
		pods []*corev1.Pod
		want string
	}{
		"replaced":               {[]*corev1.Pod{moved}, "; its pods run elsewhere"},
		"only DaemonSets":        {[]*corev1.Pod{pod("DaemonSet", "a", time.Second, "True"), pod("DaemonSet", "c", -time.Hour, "False")}, ""},
		"only older pods":        {[]*corev1.Pod{pod("ReplicaSet", "a", -time.Hour, "True")}, ""},
		"its volume is there":    {[]*corev1.Pod{moved, pod("StatefulSet", "", 5*time.Second, "False")}, waiting},
		"not removed from there": {[]*corev1.Pod{moved, pod("StatefulSet", "c", -time.Hour, "True")}, waiting},
	} {
		if got := describeDead(node, row.pods); got != "node c is dead"+row.want {
			t.Errorf("%s: %q", name, got)
		}
	}
}
