package worker

import (
	"fmt"
	"os"
	"os/exec"
	"runtime/debug"
	"runtime/metrics"
	"syscall"
)

func dieWithParent(cmd *exec.Cmd) { cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL} }

// bound prepares this process for a job. The parent enforces the limit, because one large allocation gets past
// RLIMIT_DATA; the kernel's limit is for a parent that is too busy to look.
func bound(memoryBytes int64) error {
	debug.SetMemoryLimit(memoryBytes / 4 * 3)
	mapped := []metrics.Sample{{Name: "/memory/classes/total:bytes"}} // Go never unmaps the heap of earlier jobs
	metrics.Read(mapped)
	if mapped[0].Value.Uint64() > uint64(memoryBytes)/4*3 {
		debug.FreeOSMemory()
	}
	var limit syscall.Rlimit
	err := syscall.Getrlimit(syscall.RLIMIT_DATA, &limit)
	if err == nil {
		limit.Cur = min(limit.Max, mapped[0].Value.Uint64()+2*uint64(memoryBytes))
		err = syscall.Setrlimit(syscall.RLIMIT_DATA, &limit)
	}
	if err != nil {
		return fmt.Errorf("limit the memory of this process: %w", err)
	}
	_ = os.WriteFile("/proc/self/oom_score_adj", []byte("1000"), 0) // the limit holds without this
	return nil
}

// privateBytes returns the resident memory of a process without the pages of its binary, or 0 if the process has ended.
func privateBytes(pid int) int64 {
	data, _ := os.ReadFile(fmt.Sprintf("/proc/%d/statm", pid))
	var size, resident, shared int64
	_, _ = fmt.Sscan(string(data), &size, &resident, &shared)
	return (resident - shared) * int64(os.Getpagesize())
}
