package oom

import (
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
)

// smallestVictimKiB spares containers whose death would not help, as when the host's own software takes the memory.
const smallestVictimKiB = 32 << 10

// A container that is needed to trade dies before the others only if it is clearly the leak: it exceeds its request by
// 1/leakShare of the memory, and by leakFactor times as much as any other. Otherwise it dies when no other is left.
const leakShare, leakFactor = 4, 4

// containerPath matches the cgroups of the cgroupfs and systemd drivers, without those that a container has created.
var containerPath = regexp.MustCompile(`^.*/kubepods.*pod([0-9a-f_-]+)(?:\.slice)?/(?:cri-containerd-)?([0-9a-f]+)(?:\.scope)?`)

// cgroup is a container's memory cgroup. The zero value stands for the host.
type cgroup struct{ dir, podUID, id string }

type container struct {
	cgroup
	parents map[int]int // by PID
	adjust  int64       // the highest oom_score_adj
	usedKiB int64       // resident anonymous memory
	canSwap bool
	spared  bool // needed to trade
}

type usage struct {
	containers map[cgroup]*container
	hostKiB    int64 // resident anonymous memory of the host's own software
}

// victim applies the kernel's formula to whole containers, so that many small workers weigh as much as one large
// process. The result is nil if no container should die.
func (u usage) victim(totalKiB, swapFreeKiB int64) (worst *container) {
	score := func(c *container) int64 { return c.usedKiB + c.adjust*totalKiB/1000 }
	worstOf := func(spared bool) (worst *container) {
		for _, c := range u.containers {
			// Guaranteed and critical pods have negative adjustments, and are left to the kernel.
			if c.spared == spared && c.adjust > 0 && c.usedKiB >= smallestVictimKiB && (worst == nil || score(c) > score(worst)) {
				worst = c
			}
		}
		return worst
	}
	// The kubelet lowers the adjustment from 1000 by the request's share of the memory.
	aboveRequest := func(c *container) int64 { return score(c) - totalKiB }
	worst = worstOf(false)
	if needed := worstOf(true); worst == nil || (needed != nil && aboveRequest(needed) >= max(totalKiB/leakShare, leakFactor*aboveRequest(worst))) {
		worst = needed
	}
	// Free swap helps only if the larger consumer can use it. A leak still dies: the host's resident memory shrinks
	// as the leak pushes that memory into swap.
	if worst != nil && swapFreeKiB >= floorKiB && (worst.canSwap || u.hostKiB > worst.usedKiB) {
		return nil
	}
	return worst
}

// parentsFirst orders the PIDs so that the main process cannot see a worker die and exit with a code of its own.
func (c *container) parentsFirst() []int {
	var first, rest []int
	for pid, parent := range c.parents {
		if _, inside := c.parents[parent]; inside {
			rest = append(rest, pid)
		} else {
			first = append(first, pid)
		}
	}
	return append(first, rest...)
}

func (g *Guard) scan() usage {
	u := usage{containers: map[cgroup]*container{}}
	own := g.cgroupOf("self")                               // atoll may itself run in a pod
	service := g.serviceOf("self")                          // which forbidSwap keeps out of swap
	entries, _ := os.ReadDir(filepath.Join(g.Root, "proc")) // a partial list will do
	for _, e := range entries {
		pid, err := strconv.Atoi(e.Name())
		if err != nil {
			continue
		}
		group, status := g.cgroupOf(e.Name()), g.read("proc", e.Name(), "status")
		adjust, usedKiB := numberAfter(g.read("proc", e.Name(), "oom_score_adj"), ""), numberAfter(status, "RssAnon:")
		if group.id == "" || group == own {
			// Swapping atoll or the shims, which are one above, is the stall to prevent.
			if adjust > Protected+1 && (service == "" || g.serviceOf(e.Name()) != service) {
				u.hostKiB += usedKiB
			}
			continue
		}
		if u.containers[group] == nil {
			u.containers[group] = g.measure(group)
		}
		c := u.containers[group]
		c.parents[pid] = int(numberAfter(status, "PPid:"))
		// The largest process stands in for an unreadable cgroup. A sum would count shared pages once for each worker.
		c.adjust, c.usedKiB = max(c.adjust, adjust), max(c.usedKiB, usedKiB)
	}
	return u
}

func (g *Guard) measure(group cgroup) *container {
	stat := g.read(group.dir, "memory.stat")
	// The kubelet sets this limit to 0. Without the file, as on cgroup v1, nothing keeps a container from swap.
	limit, unlimited := strconv.ParseInt(g.read(group.dir, "memory.swap.max"), 10, 64)
	return &container{
		cgroup: group, parents: map[int]int{}, spared: g.Spared != nil && g.Spared(group.podUID),
		usedKiB: max(numberAfter(stat, "anon "), numberAfter(stat, "total_rss ")) >> 10,
		canSwap: unlimited != nil || limit-numberAfter(g.read(group.dir, "memory.swap.current"), "") >= floorKiB<<10,
	}
}

func (g *Guard) cgroupOf(pid string) cgroup {
	text, mount := g.read("proc", pid, "cgroup"), "sys/fs/cgroup/memory"
	_, path, v1 := strings.Cut(text, ":memory:")
	if !v1 {
		_, path, _ = strings.Cut(text, "0::")
		mount = "sys/fs/cgroup"
	}
	m := containerPath.FindStringSubmatch(path)
	if m == nil {
		return cgroup{}
	}
	return cgroup{dir: mount + m[0], podUID: strings.ReplaceAll(m[1], "_", "-"), id: m[2]}
}
