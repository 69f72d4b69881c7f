package maintenance

import (
	"strings"
	"testing"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	policyv1 "k8s.io/api/policy/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/kubernetes/fake"
	clienttesting "k8s.io/client-go/testing"
)

func TestDrainForRebootLeavesPodsThatCannotMove(t *testing.T) {
	one, bare, pinned, full := site("a n1 ReplicaSet ready"), site("a n1 - ready"), site("a n1 ReplicaSet ready"), site("b - ReplicaSet no")
	pinned.Pods[0].Spec.NodeSelector = map[string]string{"printer": "yes"}
	full.Pods[0].Status.Conditions = []corev1.PodCondition{{Reason: corev1.PodReasonUnschedulable}}
	run, three := site("a n1 - ready"), site("a n1 StatefulSet ready", "b n2 StatefulSet ready", "c n3 StatefulSet ready")
	run.Pods[0].Labels = map[string]string{"fleet.atoll.dev/run": "count"}
	two := &appsv1.StatefulSet{ObjectMeta: metav1.ObjectMeta{Namespace: "shop", Name: "app"}}
	two.Spec.Replicas = new(int32(2))
	for name, row := range map[string]struct {
		before, now Drain
		evict       string
		waits       bool
	}{
		"a replica moves":          {one, one, "a", true},
		"its replacement starts":   {one, site("b n2 ReplicaSet no"), "", true},
		"no room elsewhere":        {one, full, "", false},
		"tolerates the cordon":     {one, site("b n1 ReplicaSet ready"), "", false},
		"a run that took too long": {run, run, "a", true},
		"scaled down meanwhile":    {three, site("a n2 StatefulSet ready", "b n2 StatefulSet ready"), "", false},
		"scaled down, one starts":  {three, site("a n2 StatefulSet no", "b n2 StatefulSet ready"), "", true},
		"no controller":            {bare, bare, "", false},
		"a node selector":          {pinned, pinned, "", false},
	} {
		var evicted, state, waiting string
		for _, d := range []Drain{row.before, row.now} {
			api := fake.NewClientset(&corev1.PodList{Items: d.Pods}, two)
			api.PrependReactor("create", "pods", func(a clienttesting.Action) (bool, runtime.Object, error) {
				evicted += a.(clienttesting.CreateAction).GetObject().(*policyv1.Eviction).Name
				return true, nil, nil
			})
			d.node.Spec.Unschedulable = true
			var err error
			if state, waiting, err = DrainForReboot(t.Context(), api, d.node, []corev1.Node{*d.node, {}}, state); err != nil {
				t.Fatal(err)
			}
		}
		if evicted != row.evict || (waiting != "") != row.waits {
			t.Errorf("%s: evicted %q, waits for %q", name, evicted, waiting)
		}
	}
}

// site parses pods of the form "NAME NODE KIND STATE [CLAIM]". Node n1 is drained.
func site(pods ...string) Drain {
	d := Drain{node: &corev1.Node{ObjectMeta: metav1.ObjectMeta{Name: "n1"}}}
	for _, line := range pods {
		w := strings.Fields(line)
		p := corev1.Pod{ObjectMeta: metav1.ObjectMeta{Namespace: "shop", Name: w[0], UID: types.UID(w[0])}, Spec: corev1.PodSpec{NodeName: w[1]}}
		p.OwnerReferences = []metav1.OwnerReference{{Kind: w[2], Name: "app", Controller: new(w[2] != "-")}}
		if w[3] == "ready" {
			p.Status.Conditions = []corev1.PodCondition{{Type: corev1.PodReady, Status: corev1.ConditionTrue}}
		}
		for _, claim := range w[4:] {
			source := corev1.VolumeSource{PersistentVolumeClaim: &corev1.PersistentVolumeClaimVolumeSource{ClaimName: claim}}
			p.Spec.Volumes = append(p.Spec.Volumes, corev1.Volume{VolumeSource: source})
		}
		d.Pods = append(d.Pods, p)
	}
	return d
}

func TestDrainKeepsAppsUp(t *testing.T) {
	both := site("a n1 ReplicaSet ready", "b n1 ReplicaSet ready")
	sharing := site("a n1 ReplicaSet ready data", "b n1 ReplicaSet ready data")
	stranded := site("a n1 StatefulSet ready local")
	stranded.LocalClaims = []string{"shop/local"}
	for name, row := range map[string]struct {
		before, now  Drain
		evict        string
		force, waits bool
	}{
		"one replica at a time":           {before: both, now: both, evict: "a"},
		"no replacement yet":              {before: both, now: site("b n1 ReplicaSet ready"), waits: true},
		"the replacement is ready":        {before: both, now: site("b n1 ReplicaSet ready", "c n2 ReplicaSet ready"), evict: "b"},
		"the last replacement starts":     {before: both, now: site("c n2 ReplicaSet ready", "d n2 ReplicaSet no"), waits: true},
		"pods of one claim":               {before: sharing, now: sharing, evict: "ab"},
		"an app that was broken":          {before: site("a n1 ReplicaSet no"), now: site("b n2 ReplicaSet no")},
		"a Job that has finished":         {before: site("a n1 Job ready"), now: site()},
		"an abandoned volume":             {before: stranded, now: site()},
		"DaemonSets and static pods":      {before: site(), now: site("a n1 DaemonSet ready", "b n1 Node ready")},
		"forced":                          {before: both, now: both, force: true, evict: "ab"},
		"forced, with a pod that returns": {before: both, now: site("c n1 ReplicaSet ready"), force: true},
	} {
		pods, waits := row.now.planDrain(row.before.Baseline(), row.force)
		evict := ""
		for _, p := range pods {
			evict += p.Name
		}
		if evict != row.evict || len(waits) > 0 != row.waits {
			t.Errorf("%s: evicts %q and waits for %q", name, evict, waits)
		}
	}
}
