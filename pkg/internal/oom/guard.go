package oom

import (
	"context"
	"fmt"
	"io/fs"
	"log/slog"
	"strconv"
	"strings"
	"time"

	"github.com/atollhq/atoll/internal/retry"
)

const (
	// floorKiB is the kubelet's eviction threshold. The kubelet counts more of the page cache as used, so below the floor
	// it would evict a pod anyway, but it looks only every ten seconds.
	floorKiB = 100 << 10
	// smallestVictimKiB spares processes whose death would not help, as when the host's own software takes the memory.
	smallestVictimKiB = 32 << 10
	// leakKiBPerSecond sets how soon the guard looks again.
	leakKiBPerSecond = 1 << 20
)

// Guard kills a pod's process shortly before the machine's memory runs out. The kernel's OOM killer acts only after it
// has evicted the code of atoll and of every other pod from the page cache, which stalls the node for minutes.
type Guard struct {
	Proc fs.FS
	Kill func(pid int) error
	Log  *slog.Logger
}

// Name implements run.Component.
func (Guard) Name() string { return "memory-guard" }

// Run implements run.Component.
func (g Guard) Run(ctx context.Context, ready func()) error {
	ready()
	for retry.Sleep(ctx, g.Check()) {
	}
	return nil
}

// Check kills at most one process, and returns when to check again.
func (g Guard) Check() time.Duration {
	const soonest, latest = 100 * time.Millisecond, 5 * time.Second
	info := g.read("meminfo")
	if !strings.Contains(info, "MemAvailable:") {
		return latest
	}
	available := numberAfter(info, "MemAvailable:") + numberAfter(info, "SwapFree:")
	if available >= floorKiB {
		return min(max(time.Second/leakKiBPerSecond*time.Duration(available-floorKiB), soonest), latest)
	}
	if pid := g.victim(); pid != 0 {
		dir := strconv.Itoa(pid)
		name, cgroup := g.read(dir+"/comm"), g.read(dir+"/cgroup")
		err := g.Kill(pid)
		g.Log.Warn("the node is out of memory, and kills a pod's process; give the pod a memory limit",
			"process", name, "cgroup", cgroup, "availableMiB", available>>10, "err", err)
	}
	return time.Second // for the memory to be freed
}

// victim returns the process that the kernel would choose among those of pods, or 0.
func (g Guard) victim() (pid int) {
	entries, _ := fs.ReadDir(g.Proc, ".") // a partial list will do
	var highest int64
	for _, e := range entries {
		candidate, err := strconv.Atoi(e.Name())
		if err != nil || !strings.Contains(g.read(e.Name()+"/cgroup"), "/kubepods") {
			continue
		}
		// Guaranteed and critical pods have negative adjustments, and are left to the kernel.
		if numberAfter(g.read(e.Name()+"/oom_score_adj"), "") <= 0 || numberAfter(g.read(e.Name()+"/status"), "RssAnon:") < smallestVictimKiB {
			continue
		}
		if score := numberAfter(g.read(e.Name()+"/oom_score"), ""); score > highest {
			pid, highest = candidate, score
		}
	}
	return pid
}

func (g Guard) read(name string) string {
	text, _ := fs.ReadFile(g.Proc, name) // a process may have ended
	return strings.TrimSpace(string(text))
}

func numberAfter(text, label string) (n int64) {
	_, rest, _ := strings.Cut(text, label)
	_, _ = fmt.Sscan(rest, &n) // a missing number counts as 0
	return n
}
