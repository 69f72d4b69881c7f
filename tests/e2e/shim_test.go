package e2e_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/atollhq/atoll/tests/compat/released"
	"github.com/atollhq/atoll/tests/lab"
	"github.com/atollhq/atoll/tests/lab/tier"
)

// TestShims covers what depends on the shims and on the runtime's statistics, on a node that was upgraded from 0.4.
func TestShims(t *testing.T) {
	tier.Soak(t, 6*time.Minute, tier.FourthRelease)
	l := newLab(t, lab.Options{})
	b := &box{site: &site{lab: l, n1: l.Site(1).Node(1)}, app: "shop"}
	must(t, b.n1.SetBinary(released.V04.Binary(t)))
	inOrder(t, b, []step[*box]{
		{"0.4 runs two replicas and a pod with a claim", firstStart},
		{"0.4 runs pods with exec probes", startProbedPods},
		{"an upgrade keeps the containers and the allocatable memory", upgradeKeepsPods},
		{"a hung exec probe fails at its timeout under a shim of 0.4", hungProbe},
		{"killing a shim of 0.4 restarts only its pod", killEachShim},
		{"killing a shared shim spares the other replicas and the pod with a claim", killSharedShims},
		{"a shim outlives its first pods and a restart of atoll", shimsOutliveTheirPods},
		{"exec, logs and OOM events work beside a frozen pod", frozenNeighbour},
		{"pods share shims again after a power cut", shimsAfterPowerCut},
		{"a shim ends with its last pod", emptyShimsEnd},
		{"statistics drive top, autoscaling and eviction", statistics},
		{"the node logged no crash", func(t *testing.T, b *box) { noCrash(t, b.n1) }},
	})
}

func upgradeKeepsPods(t *testing.T, b *box) {
	before, allocatable := b.containers(t, 2), b.nodeReady(t, "n1").Status.Allocatable.Memory()
	must(t, b.n1.SetBinary(atollBinary(t)))
	restart(t, b.n1)
	b.wantApp(t, 2)
	wantSame(t, before, b.containers(t, 2))
	if now := b.nodeReady(t, "n1").Status.Allocatable.Memory(); !now.Equal(*allocatable) {
		t.Errorf("allocatable memory went from %s to %s", allocatable, now)
	}
}

func killEachShim(t *testing.T, b *box) {
	victims := b.containers(t, 2)
	if count := shims(t, b.n1); count != len(victims) {
		t.Fatalf("%d shims for %d pods", count, len(victims))
	}
	for victim, container := range victims {
		others, replicas := b.containers(t, 2), b.readyPods(t, b.app, "hello", 2)
		delete(others, victim)
		must(t, syscall.Kill(shimOf(t, b.n1, container), syscall.SIGKILL))
		b.awaitPod(t, victim, "running again", func(p *corev1.Pod) bool {
			for _, replica := range replicas {
				if replica.Name != victim {
					_, err := getOn(t.Context(), b.n1, "http://"+replica.Status.PodIP+":8080/")
					must(t, err)
				}
			}
			return ready(p) && containerOf(p) != container
		})
		b.wantApp(t, 2)
		wantSame(t, others, b.containers(t, 2))
	}
}

// shimOf returns the host's PID of a container's shim, which is the parent of the container's process.
func shimOf(t *testing.T, n *lab.Node, container string) int {
	t.Helper()
	read := func(pid int, file string) string {
		data, _ := os.ReadFile(fmt.Sprintf("/proc/%d/%s", pid, file)) // empty if the process has ended
		return string(data)
	}
	pids, err := n.Processes()
	must(t, err)
	id := regexp.MustCompile(`[0-9a-f]{12,}`).FindString(container)
	for _, pid := range pids {
		var parent int
		_, rest, _ := strings.Cut(read(pid, "status"), "PPid:")
		_, _ = fmt.Sscan(rest, &parent)
		if strings.Contains(read(pid, "cgroup"), id) && strings.Contains(read(parent, "cmdline"), "containerd-shim") {
			return parent
		}
	}
	t.Fatalf("%s has no shim", container)
	return 0
}

func (b *box) awaitPod(t *testing.T, name, what string, done func(*corev1.Pod) bool) {
	t.Helper()
	eventually(t, 2*time.Minute, name+" "+what, func(ctx context.Context) error {
		p, err := b.kube.CoreV1().Pods(b.app).Get(ctx, name, metav1.GetOptions{})
		if err == nil && !done(p) {
			return errors.New(podState(p))
		}
		return err
	})
}

func statistics(t *testing.T, b *box) {
	b.start(t, b.app, tool("filler", limit(corev1.ResourceEphemeralStorage, "4Mi")))
	b.inPod(t, b.app, "filler", "tool", "fill", "/tmp/large", "8")

	b.kubectl(t, "", "autoscale", "-n", b.app, "deployment/hello", "--min=2", "--max=3", "--cpu=5m")
	busy := b.readyPods(t, b.app, "hello", 2)[0]
	eventually(t, 3*time.Minute, "a third replica", func(ctx context.Context) error {
		_, err := getOn(ctx, b.n1, "http://"+busy.Status.PodIP+":8080/burn?for=300ms")
		if err != nil {
			return err
		}
		hpa, err := b.kube.AutoscalingV2().HorizontalPodAutoscalers(b.app).Get(ctx, "hello", metav1.GetOptions{})
		if err == nil && hpa.Status.DesiredReplicas != 3 {
			return fmt.Errorf("the autoscaler reports %v", hpa.Status.Conditions)
		}
		return err
	})
	b.readyPods(t, b.app, "hello", 3)
	wantContains(t, "top", b.kubectl(t, "", "top", "pod", "-n", b.app, busy.Name), busy.Name, "Mi")
	wantContains(t, "top", b.kubectl(t, "", "top", "node", "n1"), "Mi")
	wantContains(t, "cAdvisor", b.kubectl(t, "", "get", "--raw", "/api/v1/nodes/n1/proxy/metrics/cadvisor"), `pod="`+busy.Name+`"`)
	b.awaitPod(t, "filler", "being evicted", func(p *corev1.Pod) bool { return p.Status.Phase != corev1.PodRunning })
	wantContains(t, "the events", b.kubectl(t, "", "get", "events", "-n", b.app, "--field-selector=reason=Evicted"), "pod/filler")
}
