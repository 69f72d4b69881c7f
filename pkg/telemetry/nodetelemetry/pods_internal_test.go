package nodetelemetry

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/atollhq/atoll/internal/checktest"
	"github.com/atollhq/atoll/pkg/telemetry/collect"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/informers"
)

func TestPodOf(t *testing.T) {
	pod := &corev1.Pod{ObjectMeta: metav1.ObjectMeta{UID: "api"}, Status: corev1.PodStatus{
		Phase:             corev1.PodRunning,
		Conditions:        []corev1.PodCondition{{Type: corev1.PodReady, Status: corev1.ConditionTrue}, {Type: corev1.PodScheduled}},
		ContainerStatuses: []corev1.ContainerStatus{{RestartCount: 1}, {RestartCount: 2}},
	}}
	if p := podOf(pod); p.UID != "api" || !p.Running || !p.Ready || p.Restarts != 3 {
		t.Errorf("running pod: %+v", p)
	}
	pod.Annotations, pod.DeletionTimestamp = map[string]string{corev1.MirrorPodAnnotationKey: "kubelet"}, &metav1.Time{}
	if p := podOf(pod); p.UID != "kubelet" || p.Running || p.Ended {
		t.Errorf("terminating static pod: %+v", p)
	}
}

func TestEventsOutlastTheLastPodThatShipsLogs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		pods := informers.NewSharedInformerFactory(nil, 0).Core().V1().Pods()
		ships, pod := AnyPodShipsLogs(pods), &corev1.Pod{}
		pod.Annotations = map[string]string{collect.AnnotationLogs: "true"}
		before := ships()
		checktest.NoError(t, pods.Informer().GetStore().Add(pod))
		during := ships()
		checktest.NoError(t, pods.Informer().GetStore().Delete(pod))
		after := ships()
		if time.Sleep(time.Hour); before || !during || !after || ships() {
			t.Errorf("before the pod %v, during %v, after %v, an hour later %v", before, during, after, ships())
		}
	})
}

func TestWorkloadOf(t *testing.T) {
	for owner, want := range map[[2]string]string{
		{"Job", "report-29998080"}: "CronJob report", {"Job", "migrate-7"}: "Job migrate-7", {"Node", "n1"}: "Pod own", {"StatefulSet", "db"}: "StatefulSet db",
	} {
		pod := &corev1.Pod{ObjectMeta: metav1.ObjectMeta{
			Name: "own", OwnerReferences: []metav1.OwnerReference{{Kind: owner[0], Name: owner[1], Controller: new(true)}},
		}}
		if kind, name := workloadOf(pod); kind+" "+name != want {
			t.Errorf("%v: got %s %s", owner, kind, name)
		}
	}
}
