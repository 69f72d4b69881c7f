package containerd

import (
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"k8s.io/apimachinery/pkg/util/version"
)

const runcVersionTimeout = 10 * time.Second

// OlderRunc counts the pods that an upgrade has not reached. containerd keeps the runtime's path with each sandbox, so
// a pod uses the runc of the release that started the pod, also for restarted containers, probes and `kubectl exec`.
type OlderRunc struct {
	State string // as in Settings
	Runc  string // this release's

	mu       sync.Mutex
	versions map[string]*version.Version // by the path of a runc
	settled  bool                        // all pods are this release's, and no new pod can be another's
}

// Pods returns their number. Versions decide, because each release builds the same runc into other bytes.
func (o *OlderRunc) Pods() (count int) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.settled {
		return 0
	}
	o.settled = true
	// Only a sandbox has this file. The pattern is valid, so Glob does not fail.
	files, _ := filepath.Glob(filepath.Join(o.State, "io.containerd.runtime.v2.task", "k8s.io", "*", "shim-binary-path"))
	for _, file := range files {
		shim, err := os.ReadFile(file)
		if err != nil {
			continue // the pod has just ended
		}
		runc := filepath.Join(filepath.Dir(string(shim)), "runc")
		if !o.ofOtherBundle(runc) {
			continue
		}
		o.settled = false
		theirs, ours := o.versionOf(runc), o.versionOf(o.Runc)
		if theirs != nil && ours != nil && theirs.LessThan(ours) {
			count++
		}
	}
	return count
}

// ofOtherBundle leaves out the runtimes that the owner has added, which no upgrade of atoll changes.
func (o *OlderRunc) ofOtherBundle(runc string) bool {
	bundles := func(runc string) string { return filepath.Dir(filepath.Dir(filepath.Dir(runc))) }
	return runc != o.Runc && bundles(runc) == bundles(o.Runc)
}

// versionOf returns nil if runc does not tell its version, and then asks again the next time.
func (o *OlderRunc) versionOf(runc string) *version.Version {
	if known := o.versions[runc]; known != nil {
		return known
	}
	ctx, cancel := context.WithTimeout(context.Background(), runcVersionTimeout)
	defer cancel()
	out, err := exec.CommandContext(ctx, runc, "--version").Output()
	if err != nil {
		return nil
	}
	line, _, _ := strings.Cut(string(out), "\n")
	parsed, err := version.ParseSemantic(strings.TrimPrefix(line, "runc version "))
	if err != nil {
		return nil
	}
	if o.versions == nil {
		o.versions = map[string]*version.Version{}
	}
	o.versions[runc] = parsed
	return parsed
}
