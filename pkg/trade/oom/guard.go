package oom

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/atollhq/atoll/internal/retry"
)

const (
	// floorKiB is the kubelet's eviction threshold. The kubelet counts more of the page cache as used, so below the floor
	// it would evict a pod anyway, but it looks only every ten seconds.
	floorKiB = 100 << 10
	// leakKiBPerSecond sets how soon the guard looks again.
	leakKiBPerSecond = 1 << 20
)

// Kill describes a container that the guard has killed.
type Kill struct {
	PodUID, ContainerID string
	UsedBytes           int64
	ByKernel            bool // the kernel's OOM killer did the work, and has counted the kill
}

// Guard kills a container shortly before the machine's memory runs out. The kernel's OOM killer acts only after it
// has evicted the code of atoll and of every other pod from the page cache, which stalls the node for minutes.
type Guard struct {
	Root   string              // the directory that has proc and sys
	Signal func(pid int) error // sends SIGKILL
	Report func(Kill)          // must not block
	Log    *slog.Logger
	// Spared, if set, reports whether a pod is needed to trade. It must not block.
	Spared func(podUID string) bool

	reported   string // ID of the last victim, which may take several checks to die
	swapWarned bool
}

// Run checks the memory until ctx ends.
func (g *Guard) Run(ctx context.Context) {
	g.unthrottlePods() // the previous process may have ended during a scan
	for retry.Sleep(ctx, g.Check()) {
	}
}

// Check kills at most one container, and returns when to check again.
func (g *Guard) Check() time.Duration {
	const soonest, latest = 100 * time.Millisecond, 5 * time.Second
	info := g.read("proc/meminfo")
	if !strings.Contains(info, "MemAvailable:") {
		return latest
	}
	if numberAfter(info, "SwapTotal:") > 0 {
		g.forbidSwap()
	}
	available := numberAfter(info, "MemAvailable:")
	if available >= floorKiB {
		return min(max(time.Second/leakKiBPerSecond*time.Duration(available-floorKiB), soonest), latest)
	}
	g.throttlePods()
	defer g.unthrottlePods()
	victim := g.scan().victim(numberAfter(info, "MemTotal:"), numberAfter(info, "SwapFree:"))
	// The scan is slow on a starving machine, and the kernel or the kubelet may have ended the leak meanwhile.
	if victim != nil && numberAfter(g.read("proc/meminfo"), "MemAvailable:") < floorKiB {
		g.kill(victim)
	}
	return time.Second // for the memory to be freed
}

// kill prefers the kernel's OOM killer, because only then does the runtime give the container the reason OOMKilled.
// Signals end the processes that remain, which on cgroup v1 is all of them.
func (g *Guard) kill(c *container) {
	limitErr := g.lowerLimit(c)
	killed := limitErr == nil
	var signalErr error
	for _, pid := range c.parentsFirst() {
		if g.cgroupOf(strconv.Itoa(pid)) != c.cgroup { // the process has ended, and the PID may have been reused
			continue
		}
		signalErr = g.Signal(pid)
		killed = killed || signalErr == nil
	}
	switch {
	case killed && g.reported != c.id:
		g.reported = c.id
		g.Report(Kill{PodUID: c.podUID, ContainerID: c.id, UsedBytes: c.usedKiB << 10, ByKernel: limitErr == nil})
	case !killed && signalErr != nil:
		g.Log.Warn("the node is out of memory, and cannot kill a container", "cgroup", c.dir, "err", signalErr)
	}
}

// lowerLimit sets a limit that reclaim cannot meet, so the kernel kills in the cgroup before the write returns. The
// limit ends with the cgroup: a restarted container gets a new one.
func (g *Guard) lowerLimit(c *container) error {
	if g.read(c.dir, "memory.oom.group") != "1" {
		return errors.ErrUnsupported
	}
	return os.WriteFile(filepath.Join(g.Root, c.dir, "memory.max"), []byte("0"), 0o600)
}

func (g *Guard) read(path ...string) string {
	text, _ := os.ReadFile(filepath.Join(g.Root, filepath.Join(path...))) // a process may have ended
	return strings.TrimSpace(string(text))
}

// numberAfter returns the number after the label with which a line begins.
func numberAfter(text, label string) (n int64) {
	_, rest, _ := strings.Cut("\n"+text, "\n"+label)
	_, _ = fmt.Sscan(rest, &n) // a missing number counts as 0
	return n
}
