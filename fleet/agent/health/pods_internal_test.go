package health

import (
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
)

func TestTroubleOfPods(t *testing.T) {
	waiting := func(reason, message string) string {
		return "{containerStatuses: [{name: till, image: 'shop/till:2', state: {waiting: {reason: " + reason + ", message: '" + message + "'}}, lastState: {terminated: {exitCode: 3, reason: Error, message: password}}}]}"
	}
	const notFound = `failed to pull and unpack image "docker.io/shop/till:2": failed to resolve reference "docker.io/shop/till:2": docker.io/shop/till:2: not found`
	const want = "image shop/till:2 cannot be pulled: not found"
	for _, row := range []struct{ name, status, want string }{
		{"starts", waiting("ContainerCreating", ""), ""},
		{"first try of a pull", waiting("ErrImagePull", "rpc error: code = NotFound desc = "+notFound), want},
		{"between two tries", waiting("ImagePullBackOff", `Back-off pulling image "shop/till:2": ErrImagePull: rpc error: code = NotFound desc = `+notFound), want},
		{"nobody has said why", waiting("ImagePullBackOff", `Back-off pulling image "shop/till:2"`), "image shop/till:2 cannot be pulled: ImagePullBackOff"},
		{"no such host", waiting("ErrImagePull", `failed to pull and unpack image "a/b:1": failed to resolve reference "a/b:1": failed to do request: Head "https://a/v2/b/manifests/1": dial tcp: lookup a: no such host`),
			"image shop/till:2 cannot be pulled: dial tcp: lookup a: no such host"},
		{"no name server", waiting("ErrImagePull", `failed to pull and unpack image "a/b:1": failed to resolve image: failed to do request: Head "https://a/v2/b/manifests/1": dial tcp: lookup a on [::1]:53: read udp [::1]:39991->[::1]:53: read: connection refused`),
			"image shop/till:2 cannot be pulled: dial tcp: lookup a on [::1]:53: read: connection refused"},
		{"a secret is missing", waiting("CreateContainerConfigError", `secret "db" not found`), `container till cannot be started: secret "db" not found`},
		{"waits to be started again", waiting("CrashLoopBackOff", "back-off 10s"), "container till ends again and again: Error, exit code 3"},
		{"has ended", "{containerStatuses: [{name: till, state: {terminated: {exitCode: 137, reason: OOMKilled}}}]}", "container till ends again and again: OOMKilled, exit code 137"},
		{"a job that is done", "{containerStatuses: [{name: till, state: {terminated: {exitCode: 0, reason: Completed}}}]}", ""},
		{"runs again after a power cut", "{containerStatuses: [{name: till, restartCount: 1, state: {running: {}}, lastState: {terminated: {exitCode: 255, reason: Unknown}}}]}", ""},
		{"the first container cannot be pulled", "{initContainerStatuses: [{name: wait, image: a, state: {waiting: {reason: InvalidImageName}}}], containerStatuses: [{name: till, state: {waiting: {reason: PodInitializing}}}]}", "image a cannot be pulled: InvalidImageName"},
		{"too large for every node", "{conditions: [{type: PodScheduled, status: 'False', reason: Unschedulable, message: Insufficient memory}]}", "no node takes its pods: Insufficient memory"},
	} {
		var pod corev1.Pod
		o := parse(t, "apiVersion: v1\nkind: Pod\nmetadata: {name: till}\nstatus: "+row.status+"\n")
		if err := runtime.DefaultUnstructuredConverter.FromUnstructured(o.Object, &pod); err != nil {
			t.Fatalf("%s: %v", row.name, err)
		}
		if got := TroubleOf(&pod); got != row.want {
			t.Errorf("%s: %q, want %q", row.name, got, row.want)
		}
	}
}

func TestPodsThatWaitForTheirImage(t *testing.T) {
	const ready, creating = "conditions: [{type: PodReadyToStartContainers, status: 'True'}]", "{name: till, image: b, state: {waiting: {reason: PodInitializing}}}"
	first := func(state string) string {
		return "initContainerStatuses: [{name: first, image: a, state: {" + state + "}}]"
	}
	for _, row := range []struct{ name, status, want string }{
		{"no network yet", "containerStatuses: [" + creating + "]", ""},
		{"pulls", ready + ", containerStatuses: [" + creating + "]", "b"},
		{"has failed to", ready + ", containerStatuses: [{name: till, image: b, state: {waiting: {reason: ErrImagePull}}}]", ""},
		{"runs", ready + ", containerStatuses: [{name: till, image: b, state: {running: {}}}]", ""},
		{"pulls for the first container", ready + ", " + first("waiting: {reason: PodInitializing}") + ", containerStatuses: [" + creating + "]", "a"},
		{"waits for the first container", ready + ", " + first("running: {}") + ", containerStatuses: [" + creating + "]", ""},
		{"after the first container", ready + ", " + first("terminated: {exitCode: 0}") + ", containerStatuses: [" + creating + "]", "b"},
	} {
		var pod corev1.Pod
		o := parse(t, "apiVersion: v1\nkind: Pod\nmetadata: {name: till}\nstatus: {"+row.status+"}\n")
		if err := runtime.DefaultUnstructuredConverter.FromUnstructured(o.Object, &pod); err != nil {
			t.Fatalf("%s: %v", row.name, err)
		}
		if got := PullOf(&pod); got != row.want {
			t.Errorf("%s: %q, want %q", row.name, got, row.want)
		}
	}
}

func TestACrashLoopIsNamedWhileItsContainerRuns(t *testing.T) {
	restart := metav1.Now()
	for _, row := range []struct {
		ran, runs time.Duration
		want      string
	}{
		{time.Second, time.Second, "container till ends again and again: Error, exit code 1"},
		{time.Second, time.Minute, ""},
		{time.Hour, time.Second, ""},
	} {
		last := corev1.ContainerStateTerminated{ExitCode: 1, StartedAt: metav1.NewTime(restart.Add(-row.ran)), FinishedAt: restart}
		pod := corev1.Pod{Status: corev1.PodStatus{ContainerStatuses: []corev1.ContainerStatus{{
			Name: "till", State: corev1.ContainerState{Running: &corev1.ContainerStateRunning{StartedAt: restart}},
			LastTerminationState: corev1.ContainerState{Terminated: &last},
		}}}}
		if got := betweenCrashes(&pod, restart.Add(row.runs)); got != row.want {
			t.Errorf("%+v: %q", row, got)
		}
	}
}
