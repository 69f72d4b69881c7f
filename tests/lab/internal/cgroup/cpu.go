package cgroup

import (
	"errors"
	"os"
	"path/filepath"
	"strconv"
)

// period is the kernel's default, in microseconds.
const period = 100_000

// LimitCPU gives the group name so many cores. 0 lifts the limit.
func (t Tree) LimitCPU(name string, cores float64) error {
	unlimited := map[string]string{"cpu.cfs_quota_us": "-1", "cpu.max": "max"} // v1 and v2
	for _, dir := range t.folders() {
		for file, quota := range unlimited {
			path := filepath.Join(dir, name, file)
			if _, err := os.Stat(path); err != nil {
				continue
			}
			if cores > 0 {
				quota = strconv.Itoa(int(cores * period))
			}
			return os.WriteFile(path, []byte(quota), 0)
		}
	}
	return errors.New("no control group with the CPU controller exists")
}
