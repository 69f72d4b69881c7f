package apart

import (
	"fmt"
	"os"
	"os/exec"
	"runtime/debug"
	"syscall"
)

func dieWithParent(cmd *exec.Cmd) { cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL} }

// bound limits the memory of this process, and offers it first to a kernel that has none left.
func bound() error {
	debug.SetMemoryLimit(MemoryBytes / 4 * 3)
	if err := syscall.Setrlimit(syscall.RLIMIT_DATA, &syscall.Rlimit{Cur: MemoryBytes, Max: MemoryBytes}); err != nil {
		return fmt.Errorf("limit the memory of this process: %w", err)
	}
	_ = os.WriteFile("/proc/self/oom_score_adj", []byte("1000"), 0) // the limit holds without it
	return nil
}
