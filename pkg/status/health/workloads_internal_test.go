package health

import (
	"strings"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

func TestWorkloadsDown(t *testing.T) {
	now := time.Now()
	pod := func(kind, hash string, age time.Duration, s corev1.PodStatus) corev1.Pod {
		p := corev1.Pod{Status: s, ObjectMeta: metav1.ObjectMeta{Namespace: "shop", Name: "pos-0", CreationTimestamp: metav1.NewTime(now.Add(-age))}}
		controller := true
		p.OwnerReferences = []metav1.OwnerReference{{Kind: kind, Name: "pos", Controller: &controller}}
		if hash != "" {
			p.Labels, p.OwnerReferences[0].Name = map[string]string{"pod-template-hash": hash}, "pos-"+hash
		}
		return p
	}
	condition := func(c corev1.PodCondition) corev1.PodStatus {
		return corev1.PodStatus{Conditions: []corev1.PodCondition{c}}
	}
	waiting := func(reason string) corev1.PodStatus {
		return corev1.PodStatus{ContainerStatuses: []corev1.ContainerStatus{{
			Name: "app", Image: "pos:2", State: corev1.ContainerState{Waiting: &corev1.ContainerStateWaiting{Reason: reason}},
			LastTerminationState: corev1.ContainerState{Terminated: &corev1.ContainerStateTerminated{ExitCode: 137, Reason: "OOMKilled"}},
		}}}
	}
	ready := condition(corev1.PodCondition{Type: corev1.PodReady, Status: corev1.ConditionTrue})
	unscheduled := condition(corev1.PodCondition{Type: corev1.PodScheduled, Reason: corev1.PodReasonUnschedulable, Message: "no room"})
	justUnready := condition(corev1.PodCondition{Type: corev1.PodReady, Status: corev1.ConditionFalse, LastTransitionTime: metav1.NewTime(now)})
	for _, row := range []struct {
		name string
		pods []corev1.Pod
		want string
	}{
		{"starting", []corev1.Pod{pod("ReplicaSet", "a", time.Second, waiting("ContainerCreating"))}, ""},
		{"starting for too long", []corev1.Pod{pod("StatefulSet", "", time.Hour, waiting("ContainerCreating"))}, "StatefulSet pos: not ready for 1h0m0s"},
		{"an old pod that has just become unready", []corev1.Pod{pod("StatefulSet", "", time.Hour, justUnready)}, ""},
		{"crashing", []corev1.Pod{pod("ReplicaSet", "a", 0, waiting("CrashLoopBackOff"))}, "Deployment pos: container app keeps exiting (OOMKilled, exit code 137)"},
		{"unschedulable", []corev1.Pod{pod("ReplicaSet", "a", 0, unscheduled)}, "Deployment pos: no room"},
		{"the previous version still serves", []corev1.Pod{pod("ReplicaSet", "a", time.Hour, ready), pod("ReplicaSet", "b", 0, unscheduled)}, ""},
		{
			"the newest pod gives the cause", []corev1.Pod{pod("ReplicaSet", "a", time.Hour, unscheduled), pod("ReplicaSet", "b", 0, waiting("ErrImagePull"))},
			"Deployment pos: image pos:2 cannot be pulled (ErrImagePull)",
		},
		{"a Job", []corev1.Pod{pod("Job", "", time.Hour, unscheduled)}, ""},
		{"an evicted pod", []corev1.Pod{pod("ReplicaSet", "a", time.Hour, corev1.PodStatus{Phase: corev1.PodFailed})}, ""},
	} {
		var got []string
		for _, w := range workloadsDown(row.pods, false, now) {
			got = append(got, w.Kind+" "+w.Name+": "+w.Cause)
		}
		if text := strings.Join(got, "\n"); text != row.want {
			t.Errorf("%s: got %q, want %q", row.name, text, row.want)
		}
	}
}
