package health

import (
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

func TestCulprit(t *testing.T) {
	now := time.Date(2026, 1, 1, 12, 0, 0, 0, time.UTC)
	ended := func(code int32, ago time.Duration) corev1.ContainerState {
		return corev1.ContainerState{Terminated: &corev1.ContainerStateTerminated{ExitCode: code, FinishedAt: metav1.NewTime(now.Add(-ago))}}
	}
	running, waiting := corev1.ContainerState{Running: &corev1.ContainerStateRunning{}}, corev1.ContainerState{Waiting: &corev1.ContainerStateWaiting{}}
	pod := func(name string, age time.Duration, containers ...corev1.ContainerStatus) corev1.Pod {
		return corev1.Pod{
			ObjectMeta: metav1.ObjectMeta{Name: name, CreationTimestamp: metav1.NewTime(now.Add(-age))},
			Status:     corev1.PodStatus{ContainerStatuses: containers},
		}
	}
	loop := corev1.ContainerStatus{Name: "loop", State: waiting, LastTerminationState: ended(1, time.Minute)}
	for _, row := range []struct {
		name     string
		status   corev1.ContainerStatus
		fault    Fault
		previous bool
	}{
		{"a crash loop", loop, Crashed, true},
		{"just restarted", corev1.ContainerStatus{State: running, LastTerminationState: ended(137, time.Second)}, Crashed, true},
		{"ready between crashes", corev1.ContainerStatus{State: running, Ready: true, LastTerminationState: ended(1, time.Minute)}, Restarted, true},
		{"restarted yesterday", corev1.ContainerStatus{State: running, Ready: true, LastTerminationState: ended(1, 24*time.Hour)}, Running, false},
		{"a failed hook", corev1.ContainerStatus{State: ended(2, 0)}, Crashed, false},
		{"a finished init container", corev1.ContainerStatus{State: ended(0, 0), Ready: true}, NoFault, false},
		{"a failing probe", corev1.ContainerStatus{State: running}, NotReady, false},
		{"no image", corev1.ContainerStatus{State: waiting}, NoFault, false},
	} {
		if got := culpritAmong([]corev1.Pod{pod("p", 0, row.status)}, now); got.Fault != row.fault || got.Previous != row.previous {
			t.Errorf("%s: %+v", row.name, got)
		}
	}
	pods := []corev1.Pod{pod("old", time.Hour, loop), pod("new", time.Minute, corev1.ContainerStatus{Name: "proxy", State: running}, loop)}
	if got := culpritAmong(pods, now); got.Pod != "new" || got.Container != "loop" {
		t.Errorf("among several: %+v", got)
	}
}
