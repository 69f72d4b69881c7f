// Package tuning adapts Go's scheduler to a process that mostly passes requests from one system call to the next.
package tuning

import (
	"os"
	"runtime"
	"strconv"
	"time"
)

const (
	// minProcessors is more than a node has cores, because a goroutine that waits in the kernel keeps its processor
	// until the runtime's monitor thread takes it away. FUSE readers and flushes all wait there.
	minProcessors = 12
	// timerSlack is the kernel's default. Threads sleep for 3 µs before they take work from each other, and would
	// inherit coarse timers from an idle atoll.
	timerSlack = 50 * time.Microsecond
)

// Scheduler remembers how many threads have been tuned.
type Scheduler struct{ threads int }

// NewScheduler raises GOMAXPROCS. The caller must call TuneThreads from time to time.
func NewScheduler() *Scheduler {
	runtime.GOMAXPROCS(max(runtime.GOMAXPROCS(0), minProcessors))
	return &Scheduler{}
}

// TuneThreads sets the timer slack of all threads if there are new ones. Only speed depends on it, so errors are
// ignored.
func (s *Scheduler) TuneThreads() {
	dir, err := os.Open("/proc/self/task")
	if err != nil {
		return
	}
	defer dir.Close()
	threads, _ := dir.Readdirnames(0)
	if len(threads) == s.threads {
		return
	}
	s.threads = len(threads)
	for _, thread := range threads {
		_ = os.WriteFile("/proc/"+thread+"/timerslack_ns", strconv.AppendInt(nil, timerSlack.Nanoseconds(), 10), 0)
	}
}
