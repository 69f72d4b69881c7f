// Package gauge reads what nodes of the lab use, and says what it was measured on. The benchmarks share it.
package gauge

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/atollhq/atoll/tests/lab"
)

// CopyPrograms puts the separate processes on a node.
func CopyPrograms(n *lab.Node, folder string) error {
	if folder == "" {
		return nil
	}
	entries, err := os.ReadDir(folder)
	if err != nil {
		return err
	}
	for _, e := range entries {
		data, err := os.ReadFile(filepath.Join(folder, e.Name()))
		if err != nil {
			return err
		}
		if err := n.WriteFile("/var/lib/peer/"+e.Name(), data, 0o755); err != nil {
			return err
		}
	}
	return nil
}

// Parts lists the node's processes without pods: not the shims, nor what runs in containers, nor the program that starts the peer's.
func Parts(n *lab.Node, separate bool) ([]int, error) {
	pids, err := n.Processes()
	if err != nil {
		return nil, err
	}
	return slices.DeleteFunc(pids, func(pid int) bool {
		name, err := os.ReadFile(fmt.Sprintf("/proc/%d/comm", pid))
		if err != nil {
			return true
		}
		comm := strings.TrimSpace(string(name))
		exe, _ := os.Readlink(fmt.Sprintf("/proc/%d/exe", pid))
		if separate && filepath.Base(exe) == "atoll" {
			return true
		}
		return strings.HasPrefix(comm, "containerd-shim") || comm == "pause" || filepath.Base(exe) == "lab" || strings.HasPrefix(comm, "lab")
	}), nil
}

// Memory is the share of a process in MiB: Pss, and what of it is no file's.
func Memory(pid int) (pss, anon float64, err error) {
	data, err := os.ReadFile(fmt.Sprintf("/proc/%d/smaps_rollup", pid))
	if err != nil {
		return 0, 0, err
	}
	for line := range strings.Lines(string(data)) {
		fields := strings.Fields(line)
		if len(fields) < 2 {
			continue
		}
		kb, _ := strconv.ParseFloat(fields[1], 64)
		switch fields[0] {
		case "Pss:":
			pss = kb / 1024
		case "Pss_Anon:":
			anon = kb / 1024
		}
	}
	return pss, anon, nil
}

// CPU adds up the seconds of CPU that the processes have used.
func CPU(pids []int) float64 {
	const ticksPerSecond = 100
	var sum float64
	for _, pid := range pids {
		data, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
		if err != nil {
			continue
		}
		_, rest, _ := strings.Cut(string(data), ") ")
		fields := strings.Fields(rest)
		if len(fields) < 13 {
			continue
		}
		user, _ := strconv.ParseFloat(fields[11], 64)
		system, _ := strconv.ParseFloat(fields[12], 64)
		sum += (user + system) / ticksPerSecond
	}
	return sum
}

// Disk is what the block layer counted for the node's own disk.
type Disk struct{ Sectors, Flushes int64 }

// DiskOf reads the counters of a device.
func DiskOf(device string) Disk {
	data, err := os.ReadFile("/sys/block/" + device + "/stat")
	if err != nil {
		return Disk{}
	}
	fields := strings.Fields(string(data))
	at := func(i int) int64 {
		if i >= len(fields) {
			return 0
		}
		v, _ := strconv.ParseInt(fields[i], 10, 64)
		return v
	}
	return Disk{Sectors: at(6), Flushes: at(15)}
}

// Device finds the loop device of the node's disk.
func Device(n *lab.Node) (string, error) {
	files, err := filepath.Glob("/sys/block/loop*/loop/backing_file")
	if err != nil {
		return "", err
	}
	for _, file := range files {
		data, err := os.ReadFile(file)
		if err == nil && strings.Contains(string(data), "/"+n.Hostname()+"/") && strings.Contains(string(data), "/bench/") {
			return strings.Split(file, "/")[3], nil
		}
	}
	return "", errors.New("the node has no disk of its own")
}
