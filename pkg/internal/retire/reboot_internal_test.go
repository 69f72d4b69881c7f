package retire

import (
	"testing"

	corev1 "k8s.io/api/core/v1"
	policyv1 "k8s.io/api/policy/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/client-go/kubernetes/fake"
	clienttesting "k8s.io/client-go/testing"
)

func TestDrainForRebootLeavesPodsThatCannotMove(t *testing.T) {
	one, bare, pinned, full := site("a n1 ReplicaSet ready"), site("a n1 - ready"), site("a n1 ReplicaSet ready"), site("b - ReplicaSet no")
	pinned.Pods[0].Spec.NodeSelector = map[string]string{"printer": "yes"}
	full.Pods[0].Status.Conditions = []corev1.PodCondition{{Reason: corev1.PodReasonUnschedulable}}
	for name, row := range map[string]struct {
		before, now facts
		evict       string
		waits       bool
	}{
		"a replica moves":        {one, one, "a", true},
		"its replacement starts": {one, site("b n2 ReplicaSet no"), "", true},
		"no room elsewhere":      {one, full, "", false},
		"tolerates the cordon":   {one, site("b n1 ReplicaSet ready"), "", false},
		"no controller":          {bare, bare, "", false},
		"a node selector":        {pinned, pinned, "", false},
	} {
		var evicted, state, waiting string
		for _, f := range []facts{row.before, row.now} {
			api := fake.NewClientset(&corev1.PodList{Items: f.Pods})
			api.PrependReactor("create", "pods", func(a clienttesting.Action) (bool, runtime.Object, error) {
				evicted += a.(clienttesting.CreateAction).GetObject().(*policyv1.Eviction).Name
				return true, nil, nil
			})
			f.node.Spec.Unschedulable = true
			var err error
			if state, waiting, err = (&Coordinator{API: api}).DrainForReboot(t.Context(), f.node, []corev1.Node{*f.node, {}}, state); err != nil {
				t.Fatal(err)
			}
		}
		if evicted != row.evict || (waiting != "") != row.waits {
			t.Errorf("%s: evicted %q, waits for %q", name, evicted, waiting)
		}
	}
}
