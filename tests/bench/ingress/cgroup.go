package main

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
)

// shareCPUGroup moves all subjects into the CPU cgroup of the first. The kernel divides the cores between groups before
// it divides them between threads, so a proxy in the load generator's group would get more CPU than one in the node's.
func shareCPUGroup(subjects []*subject) error {
	var pids []int
	for _, s := range subjects {
		own, err := s.pids()
		if err != nil {
			return err
		}
		if len(own) == 0 {
			return fmt.Errorf("%s has no process", s.name)
		}
		pids = append(pids, own...)
	}
	dir, err := cpuGroup(pids[0])
	if err != nil {
		return err
	}
	for _, pid := range pids[1:] {
		if err := os.WriteFile(filepath.Join(dir, "cgroup.procs"), []byte(strconv.Itoa(pid)), 0); err != nil {
			return fmt.Errorf("move a proxy into the node's cgroup: %w", err)
		}
	}
	fmt.Println("all proxies run in", dir)
	return nil
}

// cpuGroup returns the directory of the cgroup that schedules a process, with cgroup v1 or v2.
func cpuGroup(pid int) (string, error) {
	text, err := os.ReadFile(fmt.Sprintf("/proc/%d/cgroup", pid))
	if err != nil {
		return "", err
	}
	var unified string
	for line := range strings.Lines(string(text)) {
		_, rest, _ := strings.Cut(strings.TrimSpace(line), ":")
		controllers, path, _ := strings.Cut(rest, ":")
		if slices.Contains(strings.Split(controllers, ","), "cpu") {
			return filepath.Join("/sys/fs/cgroup/cpu", path), nil
		}
		if controllers == "" {
			unified = path
		}
	}
	return filepath.Join("/sys/fs/cgroup", unified), nil
}
