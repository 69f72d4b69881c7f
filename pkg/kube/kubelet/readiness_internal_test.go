package kubelet

import (
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/tools/record"
	"k8s.io/klog/v2"
	upstream "k8s.io/kubernetes/pkg/kubelet"
)

// unreadyPod has one container, which has started at that time and has not passed its probe.
func unreadyPod(started time.Time) *corev1.Pod {
	at := metav1.NewTime(started)
	return &corev1.Pod{
		Spec: corev1.PodSpec{Containers: []corev1.Container{
			{Name: "db", ReadinessProbe: &corev1.Probe{PeriodSeconds: 10, SuccessThreshold: 1}}, {Name: "backup"},
		}},
		Status: corev1.PodStatus{
			Conditions: []corev1.PodCondition{{Type: corev1.ContainersReady, LastTransitionTime: at}},
			ContainerStatuses: []corev1.ContainerStatus{
				{Name: "db", Started: new(true), State: corev1.ContainerState{Running: &corev1.ContainerStateRunning{StartedAt: at}}},
				{Name: "backup", Ready: true},
			},
		},
	}
}

func TestWhichPodsAreProbedEarly(t *testing.T) {
	now := time.Now()
	probe := func(p *corev1.Pod) *corev1.Probe { return p.Spec.Containers[0].ReadinessProbe }
	for _, row := range []struct {
		name   string
		age    time.Duration
		change func(*corev1.Pod)
		want   bool
	}{
		{"just started", time.Second, func(*corev1.Pod) {}, true},
		{"unready for long", 2 * time.Minute, func(*corev1.Pod) {}, false},
		{"old, and just turned unready", time.Hour, func(p *corev1.Pod) { p.Status.Conditions[0].LastTransitionTime.Time = now }, true},
		{"restarted in an old pod", time.Second, func(p *corev1.Pod) { p.Status.Conditions[0].LastTransitionTime = metav1.Time{} }, true},
		{"ready", time.Second, func(p *corev1.Pod) { p.Status.ContainerStatuses[0].Ready = true }, false},
		{"deleted", time.Second, func(p *corev1.Pod) { p.DeletionTimestamp = &metav1.Time{Time: now} }, false},
		{"behind a startup probe", time.Second, func(p *corev1.Pod) { p.Status.ContainerStatuses[0].Started = new(false) }, false},
		{"beside a crashed container", time.Second, func(p *corev1.Pod) { p.Status.ContainerStatuses[1].Ready = false }, false},
		{"within the initial delay", time.Second, func(p *corev1.Pod) { probe(p).InitialDelaySeconds = 90 }, false},
		{"after the initial delay", 2 * time.Minute, func(p *corev1.Pod) { probe(p).InitialDelaySeconds = 90 }, true},
		{"after a long startup probe", 3 * time.Minute, func(p *corev1.Pod) {
			p.Spec.Containers[0].StartupProbe = &corev1.Probe{PeriodSeconds: 10, FailureThreshold: 30}
		}, true},
		{"a sidecar", time.Second, func(p *corev1.Pod) {
			p.Spec.InitContainers, p.Spec.Containers = p.Spec.Containers[:1], p.Spec.Containers[1:]
			p.Status.InitContainerStatuses, p.Status.ContainerStatuses = p.Status.ContainerStatuses[:1], p.Status.ContainerStatuses[1:]
		}, true},
		{"with a threshold", time.Second, func(p *corev1.Pod) { probe(p).SuccessThreshold = 3 }, false},
	} {
		pod := unreadyPod(now.Add(-row.age))
		row.change(pod)
		if _, got := awaitsReadiness(pod, now); got != row.want {
			t.Errorf("%s: %v, want %v", row.name, got, row.want)
		}
	}
}

func TestEarlyProbesSlowDownAndHaveABudget(t *testing.T) {
	for _, row := range []struct {
		pods int
		age  time.Duration
		want int
	}{{1, 0, 20}, {1, 10 * time.Second, 2}, {100, 0, earlyProbesPerSecond * 5 / 2}} {
		synctest.Test(t, func(t *testing.T) {
			probes, synced := newEarlyProbes(), 0
			for range 20 {
				pods := slices.Repeat([]*corev1.Pod{unreadyPod(time.Now().Add(-row.age))}, row.pods)
				synced += len(probes.due(pods))
				time.Sleep(probeTick)
			}
			if synced > row.want || synced < row.want*9/10 {
				t.Errorf("%+v: %d probes in two seconds", row, synced)
			}
		})
	}
}

func TestEarlyProbesLeaveRoomForOtherWarnings(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		written := record.NewFakeRecorder(1000)
		deps := &upstream.Dependencies{Recorder: written}
		probeEarly(t.Context(), deps)
		fail := func(probe, output string) {
			ref := &corev1.ObjectReference{UID: "pod", ResourceVersion: time.Now().String()}
			deps.Recorder.WithLogger(klog.Background()).Eventf(ref, corev1.EventTypeWarning, "Unhealthy", "%s probe failed: %s", probe, output)
		}
		for i := range 30 {
			fail("Readiness", fmt.Sprintf("exec %x0a cannot start", i))
			time.Sleep(time.Second)
		}
		if got := len(written.Events); got != 4 {
			t.Fatalf("30 s of one failure wrote %d events, want 4", got)
		}
		fail("Readiness", "status 503")
		fail("Liveness", "refused")
		fail("Liveness", "refused")
		if got := len(written.Events); got != 7 {
			t.Errorf("another cause and two liveness failures wrote %d events, want 3", got-4)
		}
	})
}
