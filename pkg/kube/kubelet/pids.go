package kubelet

import (
	"k8s.io/kubernetes/pkg/kubelet/stats/pidlimit"
)

// PIDShare returns Settings.PIDShare: a quarter of the processes and threads that the kernel allows. A fixed number
// would not protect a small machine, because the kernel's limit follows the size of the memory.
//
// A node whose kubelet last ran without a limit gets none, because its pods may need more.
func PIDShare(configFile string) (int64, error) {
	previous, err := readPrevious(configFile)
	if err != nil || (previous != nil && previous.PodPidsLimit <= 0) {
		return 0, err
	}
	kernel, err := pidlimit.Stats()
	if err != nil || kernel == nil || kernel.MaxPID == nil {
		return 0, err
	}
	return *kernel.MaxPID / 4, nil
}
