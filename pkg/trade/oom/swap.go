package oom

import (
	"os"
	"path/filepath"
	"strings"
)

// forbidSwap keeps atoll's systemd service out of swap. Pods cannot swap, so a leak makes the kernel swap all of atoll
// while memory still looks available, and the guard never runs again. The limit is not in the unit, because an upgrade
// does not rewrite that. Each check renews the limit, because systemd may lift it when it reloads its units.
func (g *Guard) forbidSwap() {
	service := g.serviceOf("self")
	if service == "" || g.read(service, "memory.swap.max") != "max" { // a number is ours or the owner's
		return
	}
	err := os.WriteFile(filepath.Join(g.Root, service, "memory.swap.max"), []byte("0"), 0o600)
	if err != nil && !g.swapWarned {
		g.swapWarned = true
		g.Log.Warn("cannot keep atoll out of swap, so a leaking pod may stall this node; turn swap off", "err", err)
	}
}

// serviceOf returns the cgroup v2 directory of a process's systemd service, or "" if the process is not in one.
func (g *Guard) serviceOf(pid string) string {
	path, v2 := strings.CutPrefix(g.read("proc", pid, "cgroup"), "0::")
	if !v2 || !strings.HasSuffix(path, ".service") {
		return ""
	}
	return "sys/fs/cgroup" + path
}
