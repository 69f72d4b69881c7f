package gauge

import (
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
)

// Children returns the running children of a process, such as a hub's render workers.
func Children(parent int) (pids []int) {
	dirs, _ := filepath.Glob("/proc/[0-9]*")
	for _, dir := range dirs {
		pid, _ := strconv.Atoi(filepath.Base(dir))
		if statField(pid, 4) == parent {
			pids = append(pids, pid)
		}
	}
	return pids
}

// FamilyCPU is CPU for a process and its children, including those that have ended.
func FamilyCPU(pid int) float64 {
	return CPU(append(Children(pid), pid)) + float64(statField(pid, 16)+statField(pid, 17))/100
}

// ChildrenPeakMiB adds up the peaks of a process's running children, without the pages of the binary that all share.
func ChildrenPeakMiB(pid int) (sum float64) {
	for _, child := range Children(pid) {
		sum += StatusMiB(child, "VmHWM") - StatusMiB(child, "RssFile")
	}
	return sum
}

// StatusMiB reads a field of /proc/PID/status, or 0 if the process has ended.
func StatusMiB(pid int, field string) float64 {
	status, _ := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
	_, rest, _ := strings.Cut(string(status), field+":")
	var kB float64
	_, _ = fmt.Sscan(rest, &kB)
	return kB / 1024
}

// statField returns a field of /proc/PID/stat by its number in proc(5), or 0 if the process has ended.
func statField(pid, number int) (value int) {
	data, _ := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	_, rest, _ := strings.Cut(string(data), ") ")
	if fields := strings.Fields(rest); len(fields) > number-3 {
		value, _ = strconv.Atoi(fields[number-3])
	}
	return value
}
