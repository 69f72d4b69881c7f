package machine

import (
	"fmt"
	"time"

	"github.com/prometheus/procfs"
)

// Uptime returns the age of process 1. In a container, which takes its pods along when it ends, the kernel's own uptime
// would be that of the host.
func Uptime() (time.Duration, error) {
	first, err := procfs.NewProc(1)
	if err != nil {
		return 0, fmt.Errorf("find process 1: %w", err)
	}
	stat, err := first.Stat()
	if err != nil {
		return 0, fmt.Errorf("read the state of process 1: %w", err)
	}
	started, err := stat.StartTime()
	if err != nil {
		return 0, fmt.Errorf("read the start of process 1: %w", err)
	}
	return max(time.Since(time.Unix(int64(started), 0)), 0), nil
}
