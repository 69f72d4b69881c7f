package trade_test

import (
	"fmt"
	"slices"
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/atollhq/atoll/pkg/status"
	"github.com/atollhq/atoll/pkg/trade"
)

func TestApps(t *testing.T) {
	workload := func(namespace, name string, replicas int32, need string) trade.Workload {
		return trade.Workload{
			Kind: "Deployment", Replicas: replicas, Selector: &metav1.LabelSelector{MatchLabels: map[string]string{"app": name}},
			Meta: &metav1.ObjectMeta{Namespace: namespace, Name: name}, Template: &metav1.ObjectMeta{Labels: map[string]string{trade.NeedLabel: need}},
		}
	}
	pod := func(app, owner string, ready corev1.ConditionStatus) (p corev1.Pod) {
		p.Namespace, p.Labels = "shop", map[string]string{"app": app}
		p.OwnerReferences = []metav1.OwnerReference{{Kind: owner, Name: app, Controller: new(true)}}
		p.Spec.Volumes = []corev1.Volume{{VolumeSource: corev1.VolumeSource{PersistentVolumeClaim: &corev1.PersistentVolumeClaimVolumeSource{ClaimName: app}}}}
		p.Status.Conditions = []corev1.PodCondition{{Type: corev1.PodReady, Status: ready}}
		return p
	}
	run := pod("crashing", "Pod", "True")
	run.OwnerReferences, run.Labels["fleet.atoll.dev/run"] = nil, "recount"
	apps := trade.Apps([]trade.Workload{
		workload("shop", "till", 2, "True"), workload("shop", "crashing", 1, ""), workload("shop", "no-pods", 1, "false"), workload("test", "till", 1, ""),
		workload("shop", "parked", 0, ""), workload("shop", "zero", 0, "true"), workload("kube-system", "system", 1, ""),
	}, []corev1.Pod{
		pod("till", "ReplicaSet", "True"), pod("till", "ReplicaSet", "False"), pod("crashing", "ReplicaSet", "False"),
		pod("operated", "Cluster", "False"), pod("operated", "Cluster", "True"), pod("report", "Job", "False"), run,
	}, func(*corev1.Pod) string { return "stuck" })
	var got []string
	for _, a := range apps {
		if a.Running {
			a.Why = "runs"
		}
		got = append(got, fmt.Sprint(a.Name, " ", a.Need, " ", a.Why, " ", slices.Compact(a.Claims)))
	}
	want := []string{
		"crashing 0 stuck [shop/crashing]", "no-pods 2 no pod exists []", "operated 0 runs [shop/operated]",
		"till (shop) 1 runs [shop/till]", "till (test) 0 no pod exists []", "zero 1 scaled to 0 []",
	}
	if !slices.Equal(got, want) {
		t.Errorf("got  %q\nwant %q", got, want)
	}
}

func TestGuestsDoNotDecideTheVerdict(t *testing.T) {
	for ownRuns, want := range map[bool]status.TradeState{true: status.AtRisk, false: status.CannotTrade} {
		apps := []trade.App{{Namespace: "shop--floor", Running: ownRuns}, {Namespace: "shop--s2", Need: trade.Needed, Running: !ownRuns}}
		trade.MarkGuests(apps, []corev1.Namespace{{ObjectMeta: metav1.ObjectMeta{Name: "kube-system--s2"}}})
		if got := trade.Decide(trade.Facts{Apps: apps}); got.State != want {
			t.Errorf("got %+v, want %s", got, want)
		}
	}
}

func TestAppsThatHaveStarted(t *testing.T) {
	running := corev1.ContainerState{Running: &corev1.ContainerStateRunning{}}
	waiting := func(reason string) corev1.ContainerState {
		return corev1.ContainerState{Waiting: &corev1.ContainerStateWaiting{Reason: reason}}
	}
	for name, row := range map[string]struct {
		containers []corev1.ContainerStatus
		started    bool
	}{
		"not scheduled":      {nil, false},
		"waits for a volume": {[]corev1.ContainerStatus{{State: waiting("ContainerCreating")}}, false},
		"on a dead node":     {[]corev1.ContainerStatus{{State: running, Ready: true}}, false},
		"lost in a boot":     {[]corev1.ContainerStatus{{State: corev1.ContainerState{Terminated: &corev1.ContainerStateTerminated{Reason: "Unknown"}}}}, false},
		"fails its probe":    {[]corev1.ContainerStatus{{State: running}, {State: running, Ready: true}}, true},
		"crashes":            {[]corev1.ContainerStatus{{State: waiting("CrashLoopBackOff")}}, true},
	} {
		var pod corev1.Pod
		pod.Namespace, pod.Name, pod.Status.ContainerStatuses = "shop", "till", row.containers
		facts := trade.Facts{Apps: trade.Apps(nil, []corev1.Pod{pod}, func(*corev1.Pod) string { return "" })}
		if cause := trade.Decide(facts).Cause(); cause.Cause != status.AppStopped || cause.Started != row.started {
			t.Errorf("%s: %+v", name, cause)
		}
	}
}
