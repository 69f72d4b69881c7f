package containerd_test

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/atollhq/atoll/pkg/runtime/containerd"
)

func TestOnlyPodsOnAnOlderRuncAreCounted(t *testing.T) {
	dir := t.TempDir()
	write := func(name, content string) {
		t.Helper()
		name = filepath.Join(dir, name)
		err := os.MkdirAll(filepath.Dir(name), 0o755)
		if err == nil {
			err = os.WriteFile(name, []byte(content), 0o755)
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	for bundle, version := range map[string]string{
		"data/now": "1.5.10", "data/same": "1.5.10", "data/old": "1.5.9", "data/newer": "1.6.0", "usr/local": "1.0.0",
	} {
		write(bundle+"/bin/runc", "#!/bin/sh\necho runc version "+version+"; echo spec: 1.3.0\n")
	}
	const tasks = "state/io.containerd.runtime.v2.task/k8s.io/"
	for pod, bundle := range map[string]string{
		"a": "data/now", "b": "data/same", "c": "data/old", "d": "data/old", "e": "data/newer", "f": "usr/local",
	} {
		write(tasks+pod+"/shim-binary-path", filepath.Join(dir, bundle, "bin/containerd-shim-runc-v2"))
	}
	write(tasks+"container-of-c/sandbox", "c")

	older := &containerd.OlderRunc{State: filepath.Join(dir, "state"), Runc: filepath.Join(dir, "data/now/bin/runc")}
	if got := older.Pods(); got != 2 {
		t.Errorf("counted %d pods, want 2", got)
	}
	err := os.RemoveAll(filepath.Join(dir, tasks, "c"))
	if got := older.Pods(); got != 1 || err != nil {
		t.Errorf("after a pod has ended, counted %d, want 1: %v", got, err)
	}
}
