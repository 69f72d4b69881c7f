package e2e_test

import (
	"context"
	"fmt"
	"regexp"
	"syscall"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/atollhq/atoll/tests/images"
)

// neighbourApp asks for a group of its own choice, which must have no effect.
const neighbourApp = `---
apiVersion: apps/v1
kind: Deployment
metadata: {name: %[1]s}
spec:
  replicas: 2
  selector: {matchLabels: {name: %[1]s}}
  template:
    metadata: {labels: {app: neighbour, name: %[1]s}, annotations: {io.containerd.runc.v2.group: mine}}
    spec:
      terminationGracePeriodSeconds: 1
      containers:
      - {name: main, image: "` + images.Hello + `", resources: {limits: {memory: 48Mi}}, readinessProbe: {httpGet: {path: /readyz, port: 8080}, periodSeconds: 2, timeoutSeconds: 5}}
      - {name: tool, image: "` + images.Tool + `"}
`

// sharedShims returns the pods of four Deployments by shim, and expects two shims with one replica of each.
func (b *box) sharedShims(t *testing.T) map[int][]corev1.Pod {
	t.Helper()
	groups, seen := map[int][]corev1.Pod{}, map[string]bool{}
	for _, p := range append(b.readyPods(t, b.app, "hello", 2), b.readyPods(t, b.app, "neighbour", 6)...) {
		shim := shimOf(t, b.n1, containerOf(&p))
		groups[shim] = append(groups[shim], p)
		seen[fmt.Sprint(shim, p.GenerateName)] = true
	}
	database := shimOf(t, b.n1, containerOf(b.waitReady(t, b.app, "keeper")))
	if len(groups) != 2 || len(seen) != 8 || groups[database] != nil {
		t.Fatalf("shims and workloads: %v; the pod with a claim has %d", seen, database)
	}
	return groups
}

func killSharedShims(t *testing.T, b *box) {
	b.apply(t, b.app, fmt.Sprintf(neighbourApp, "menu")+fmt.Sprintf(neighbourApp, "prices")+fmt.Sprintf(neighbourApp, "signage"))
	database := containerOf(b.waitReady(t, b.app, "keeper"))
	for victim := range b.sharedShims(t) {
		groups := b.sharedShims(t)
		must(t, syscall.Kill(victim, syscall.SIGKILL))
		restarting := groups[victim]
		delete(groups, victim)
		for _, was := range restarting {
			b.awaitPod(t, was.Name, "running again", func(p *corev1.Pod) bool {
				for _, survivors := range groups {
					for _, replica := range survivors {
						_, err := getOn(t.Context(), b.n1, "http://"+replica.Status.PodIP+":8080/")
						must(t, err)
					}
				}
				return ready(p) && containerOf(p) != containerOf(&was)
			})
		}
		b.wantApp(t, 2)
	}
	if containerOf(b.waitReady(t, b.app, "keeper")) != database {
		t.Error("the pod with a claim restarted")
	}
}

// A shim's working directory and log belong to the pod that started it, and go with that pod.
func shimsOutliveTheirPods(t *testing.T, b *box) {
	before := b.sharedShims(t)
	for _, name := range []string{"menu", "prices", "signage"} {
		b.kubectl(t, "", "delete", "deployment", "-n", b.app, name, "--cascade=foreground")
		b.apply(t, b.app, fmt.Sprintf(neighbourApp, name))
	}
	b.sharedShims(t)
	b.replicas(t, 0)
	restart(t, b.n1)
	b.replicas(t, 2)
	for shim := range b.sharedShims(t) {
		if before[shim] == nil {
			t.Errorf("shim %d is new", shim)
		}
	}
}

func emptyShimsEnd(t *testing.T, b *box) {
	b.kubectl(t, "", "delete", "deployment", "-n", b.app, "menu", "prices", "signage")
	b.replicas(t, 0)
	eventually(t, time.Minute, "the end of empty shims", func(ctx context.Context) error {
		if count := shims(t, b.n1); count != 1 {
			return fmt.Errorf("%d shims for one pod", count)
		}
		return nil
	})
	b.replicas(t, 2)
}

func frozenNeighbour(t *testing.T, b *box) {
	for _, group := range b.sharedShims(t) {
		frozen := regexp.MustCompile(`[0-9a-f]{64}`).FindString(group[0].Status.ContainerStatuses[0].ContainerID)
		_, err := b.n1.Exec(t.Context(), "atoll", "ctr", "task", "pause", frozen)
		must(t, err)
		p := group[1]
		wantContains(t, "exec", b.kubectl(t, "", "exec", "-n", b.app, p.Name, "-c", "tool", "--", "tool", "cat", "/etc/hostname"), p.Name)
		wantContains(t, "the log", b.kubectl(t, "", "logs", "-n", b.app, p.Name, "-c", "main"), "ready as "+p.Name)
		_, _ = getOn(t.Context(), b.n1, "http://"+p.Status.PodIP+":8080/alloc?mb=96") // dies
		b.awaitPod(t, p.Name, "running after OOMKilled", func(p *corev1.Pod) bool {
			last := p.Status.ContainerStatuses[0].LastTerminationState.Terminated
			return ready(p) && last != nil && last.Reason == "OOMKilled"
		})
		_, err = b.n1.Exec(t.Context(), "atoll", "ctr", "task", "resume", frozen)
		must(t, err)
	}
}

func shimsAfterPowerCut(t *testing.T, b *box) {
	before, err := b.kube.CoreV1().Pods(b.app).List(t.Context(), metav1.ListOptions{})
	must(t, err)
	must(t, b.lab.Kill(t.Context(), b.n1))
	b.up(t)
	for _, was := range before.Items {
		b.awaitPod(t, was.Name, "running again", func(p *corev1.Pod) bool { return ready(p) && containerOf(p) != containerOf(&was) })
	}
	b.sharedShims(t)
}
