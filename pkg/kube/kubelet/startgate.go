package kubelet

import (
	"os"
	"path/filepath"
	"strings"

	"k8s.io/apimachinery/pkg/types"
	"k8s.io/kubernetes/pkg/kubelet/container"
)

// startGate delays the start of containers. The kubelet has no hook for that, but a pod's worker creates the container's
// log directory through this dependency before each start. Waiting there, unlike failing, adds no restart backoff.
type startGate struct {
	container.OSInterface
	podLogsDir string
	await      func(pod types.UID) error
}

// MkdirAll waits if path is podLogsDir/NAMESPACE_POD_UID/CONTAINER.
func (g startGate) MkdirAll(path string, perm os.FileMode) error {
	if pod := filepath.Dir(path); filepath.Dir(pod) == filepath.Clean(g.podLogsDir) {
		if err := g.await(podOfLogs(pod)); err != nil {
			return err
		}
	}
	return g.OSInterface.MkdirAll(path, perm)
}

// sandboxHook reports each sandbox before its start, for which the pod's worker creates the pod's log directory.
type sandboxHook struct {
	container.OSInterface
	podLogsDir string
	before     func(pod types.UID)
}

// MkdirAll calls the hook if path is podLogsDir/NAMESPACE_POD_UID.
func (h sandboxHook) MkdirAll(path string, perm os.FileMode) error {
	if filepath.Dir(path) == filepath.Clean(h.podLogsDir) {
		h.before(podOfLogs(path))
	}
	return h.OSInterface.MkdirAll(path, perm)
}

func podOfLogs(dir string) types.UID { return types.UID(dir[strings.LastIndex(dir, "_")+1:]) }
