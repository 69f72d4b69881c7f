package health

import (
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

func TestObstaclesOfAContainer(t *testing.T) {
	now := time.Now()
	ago := func(seconds time.Duration) metav1.Time { return metav1.NewTime(now.Add(-seconds * time.Second)) }
	ended := func(reason string, code int32, lasted time.Duration) corev1.ContainerState {
		return corev1.ContainerState{Terminated: &corev1.ContainerStateTerminated{Reason: reason, ExitCode: code, StartedAt: ago(lasted), FinishedAt: ago(0)}}
	}
	waits := func(reason string) corev1.ContainerState {
		return corev1.ContainerState{Waiting: &corev1.ContainerStateWaiting{Reason: reason}}
	}
	runs := func(seconds time.Duration) corev1.ContainerState {
		return corev1.ContainerState{Running: &corev1.ContainerStateRunning{StartedAt: ago(seconds)}}
	}
	crash, none := ended("Error", 1, 1), corev1.ContainerState{}
	for _, row := range []struct {
		name        string
		state, last corev1.ContainerState
		restarts    int32
		init        bool
		want        Obstacle
	}{
		{"recovers", runs(300), none, 0, false, NoObstacle},
		{"recovers after crashes", runs(15), crash, 3, false, NoObstacle},
		{"has exited twice", waits("CrashLoopBackOff"), crash, 1, false, Faltering},
		{"runs a third time", runs(1), crash, 2, false, Faltering},
		{"has exited three times", crash, crash, 2, false, Exiting},
		{"has exited twice, slowly", ended("OOMKilled", 137, 8), crash, 1, false, Exiting},
		{"ends without an error", ended("Completed", 0, 1), none, 2, false, Exiting},
		{"an init container has succeeded at last", ended("Completed", 0, 1), crash, 4, true, NoObstacle},
		{"a power cut", ended("Unknown", 255, 60), none, 2, false, NoObstacle},
		{"lacks a key", waits("CreateContainerConfigError"), none, 0, false, LacksConfig},
		{"lacks its image", waits("ImagePullBackOff"), none, 0, false, Unstartable},
		{"lacks its command", waits("CrashLoopBackOff"), ended("StartError", 128, 0), 1, false, Unstartable},
	} {
		status := corev1.ContainerStatus{State: row.state, LastTerminationState: row.last, RestartCount: row.restarts}
		if got, _ := containerObstacle(&status, row.init, 0, now); got != row.want {
			t.Errorf("%s: got %d, want %d", row.name, got, row.want)
		}
	}
}
