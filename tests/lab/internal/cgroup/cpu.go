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
	v1, v2 := "-1", "max"
	if cores > 0 {
		v1 = strconv.Itoa(int(cores * period))
		v2 = v1
	}
	return t.set(name, map[string]string{"cpu.cfs_quota_us": v1, "cpu.max": v2})
}

// FavourCPU gives the group name the highest weight among its siblings.
func (t Tree) FavourCPU(name string) error {
	return t.set(name, map[string]string{"cpu.shares": "102400", "cpu.weight": "10000"})
}

// set writes the one of the files that the host's version of control groups has.
func (t Tree) set(name string, values map[string]string) error {
	for _, dir := range t.folders() {
		for file, value := range values {
			path := filepath.Join(dir, name, file)
			if _, err := os.Stat(path); err == nil {
				return os.WriteFile(path, []byte(value), 0)
			}
		}
	}
	return errors.New("no control group with the CPU controller exists")
}
