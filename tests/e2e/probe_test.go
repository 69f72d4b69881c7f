package e2e_test

import (
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/atollhq/atoll/tests/lab"
)

// withShell gives a pod the lab's BusyBox, since the test images have no shell. The namespace must allow host paths.
func withShell(p *corev1.Pod) {
	hostPath("/lab")(p)
	env("PATH", "/lab/bin:/bin:/usr/bin:/")(p)
}

func script(text string) *corev1.ExecAction {
	return &corev1.ExecAction{Command: []string{"/lab/bin/sh", "-c", text}}
}

func execProbe(text string, timeoutSeconds int32) podOption {
	return func(p *corev1.Pod) {
		p.Spec.Containers[0].ReadinessProbe = &corev1.Probe{
			ProbeHandler: corev1.ProbeHandler{Exec: script(text)}, PeriodSeconds: 1, TimeoutSeconds: timeoutSeconds,
		}
	}
}

// countProcesses counts the node's processes that have exactly this command line.
func countProcesses(t *testing.T, n *lab.Node, argv ...string) (count int) {
	pids, err := n.Processes()
	must(t, err)
	for _, pid := range pids {
		line, _ := os.ReadFile(fmt.Sprintf("/proc/%d/cmdline", pid)) // empty if the process has ended
		if string(line) == strings.Join(argv, "\x00")+"\x00" {
			count++
		}
	}
	return count
}

// startProbedPods starts a pod whose probe can be made to hang, and two that leave background processes on purpose.
// Those processes hold their command's output open for longer than the probe's timeout.
func startProbedPods(t *testing.T, b *box) {
	b.kubectl(t, "", "label", "namespace", b.app, "pod-security.kubernetes.io/enforce=privileged", "--overwrite")
	hook := func(p *corev1.Pod) {
		p.Spec.Containers[0].Lifecycle = &corev1.Lifecycle{PostStart: &corev1.LifecycleHandler{Exec: script("(sleep 15; echo >/tmp/done) &")}}
	}
	b.start(t, b.app,
		tool("hung", withShell, execProbe("if [ -e /tmp/stuck ]; then (sleep 9999 &); setsid sleep 9999 | sleep 9999; fi; true", 2)),
		tool("background", withShell, execProbe("(sleep 15; echo >/tmp/done) &", 3)),
		tool("hooked", withShell, hook))
	for _, name := range []string{"background", "hooked"} {
		b.inPod(t, b.app, name, "/lab/bin/cat", "/tmp/done")
		if restarts := b.waitReady(t, b.app, name).Status.ContainerStatuses[0].RestartCount; restarts > 0 {
			t.Errorf("%s restarted %d times", name, restarts)
		}
	}
}

func hungProbe(t *testing.T, b *box) {
	before := containerOf(b.waitReady(t, b.app, "hung"))
	b.inPod(t, b.app, "hung", "/lab/bin/touch", "/tmp/stuck")
	began := time.Now()
	b.awaitPod(t, "hung", "becoming unready", func(p *corev1.Pod) bool { return !ready(p) })
	took := time.Since(began)
	t.Logf("not ready after %s", took.Round(time.Second))
	if took > 30*time.Second {
		t.Error("three timeouts of 2 s took too long")
	}
	b.inPod(t, b.app, "hung", "/lab/bin/rm", "/tmp/stuck")
	if after := containerOf(b.waitReady(t, b.app, "hung")); after != before {
		t.Errorf("the container %s was replaced by %s", before, after)
	}
	if left := countProcesses(t, b.n1, "sleep", "9999"); left > 0 {
		t.Errorf("%d children of the probe are left", left)
	}
	for _, name := range []string{"hung", "background", "hooked"} {
		b.remove(t, b.app, name)
	}
}

// execProbes runs both halves on one version. TestShims upgrades the node between them.
func execProbes(t *testing.T, b *box) {
	startProbedPods(t, b)
	hungProbe(t, b)
}
