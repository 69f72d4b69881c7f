package oom

import (
	"os"
	"path/filepath"
)

// podsCgroups hold all pods on cgroup v2, with the systemd driver and with the cgroupfs driver.
var podsCgroups = []string{"sys/fs/cgroup/kubepods.slice", "sys/fs/cgroup/kubepods"}

// throttlePods makes the kernel slow down any pod that allocates more memory. A scan reads thousands of files, and a
// leak that went on meanwhile could evict atoll's code, after which the scan would never end.
func (g *Guard) throttlePods() {
	for _, dir := range podsCgroups {
		used := g.read(dir, "memory.current")
		if used != "" {
			g.setMemoryHigh(dir, used)
		}
	}
}

// unthrottlePods lifts any such limit. The kubelet sets none on these cgroups.
func (g *Guard) unthrottlePods() {
	for _, dir := range podsCgroups {
		g.setMemoryHigh(dir, "max")
	}
}

func (g *Guard) setMemoryHigh(dir, limit string) {
	path := filepath.Join(g.Root, dir, "memory.high")
	_, err := os.Stat(path)
	if err != nil {
		return // the other driver's cgroup, or cgroup v1
	}
	err = os.WriteFile(path, []byte(limit), 0o600)
	if err != nil {
		g.Log.Warn("cannot change the pods' memory.high", "file", path, "limit", limit, "err", err)
	}
}
