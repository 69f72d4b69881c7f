package cgroup

import (
	"errors"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"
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

// CPUTime returns how long the processes of the group name have run, in all.
func (t Tree) CPUTime(name string) (time.Duration, error) {
	for _, dir := range t.folders() {
		v1, err := os.ReadFile(filepath.Join(dir, name, "cpuacct.usage"))
		if err == nil {
			return time.ParseDuration(strings.TrimSpace(string(v1)) + "ns")
		}
		v2, _ := os.ReadFile(filepath.Join(dir, name, "cpu.stat")) // another hierarchy may have the figure
		for line := range strings.Lines(string(v2)) {
			micros, found := strings.CutPrefix(strings.TrimSpace(line), "usage_usec ")
			if found {
				return time.ParseDuration(micros + "us")
			}
		}
	}
	return 0, errors.New("no control group counts CPU time")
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
