package nodetelemetry

import (
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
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
