package e2e_test

import (
	"context"
	"strings"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// nvidiaRuntime uses a stand-in that, like the real runtime, looks for runc in PATH.
func nvidiaRuntime(t *testing.T, b *box) {
	if classes := b.kubectl(t, "", "get", "runtimeclasses", "-o=name"); strings.Contains(classes, "nvidia") {
		t.Errorf("a site without the runtime has %s", classes)
	}
	const directory, calls = "/usr/local/nvidia/toolkit", "/run/nvidia-calls"
	onNode(t, b.n1, "mkdir", "-p", directory)
	standIn := "#!/lab/bin/sh\necho \"$@\" >>" + calls + "\nexec runc \"$@\"\n"
	must(t, b.n1.WriteFile(directory+"/nvidia-container-runtime", []byte(standIn), 0o755))
	before := b.containers(t, 2)
	restart(t, b.n1)
	eventually(t, time.Minute, "the RuntimeClass", func(ctx context.Context) error {
		_, err := b.kube.NodeV1().RuntimeClasses().Get(ctx, "nvidia", metav1.GetOptions{})
		return err
	})
	eventually(t, 30*time.Second, "admission knowing the class", func(ctx context.Context) error {
		cuda := tool("cuda", func(p *corev1.Pod) { p.Spec.RuntimeClassName = new("nvidia") })
		_, err := b.kube.CoreV1().Pods(b.app).Create(ctx, cuda, metav1.CreateOptions{})
		return err
	})
	b.start(t, b.app, tool("plain"))
	for name, want := range map[string]bool{"cuda": true, "plain": false} {
		_, id, _ := strings.Cut(b.waitReady(t, b.app, name).Status.ContainerStatuses[0].ContainerID, "://")
		if got := strings.Contains(onNode(t, b.n1, "cat", calls), id); got != want {
			t.Errorf("NVIDIA's runtime started %s: %t, want %t", name, got, want)
		}
		b.remove(t, b.app, name)
	}
	wantSame(t, before, b.containers(t, 2))
	onNode(t, b.n1, "rm", "-r", directory)
	restart(t, b.n1)
}
