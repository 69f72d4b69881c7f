package replicator

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"github.com/moby/sys/mountinfo"
	"golang.org/x/sys/unix"

	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/pkg/volume/control"
)

// protect guards against a deadlock under memory pressure: to free memory, the kernel writes dirty pages to a volume,
// and the replicator needs memory to take them. It returns what the kernel has refused, for `atoll status`.
func protect() error {
	// Huge pages would be locked whole, and would double the memory in use. Nothing else depends on that.
	_ = unix.Prctl(unix.PR_SET_THP_DISABLE, 1, 0, 0, 0)
	var refused, needs []string
	for _, guard := range []struct {
		name, capability string
		err              error
	}{
		// The process's allocations start no I/O, and its writes are not throttled for other devices' dirty pages.
		{"PR_SET_IO_FLUSHER", "CAP_SYS_RESOURCE", prctl(unix.PR_SET_IO_FLUSHER, 1)},
		{"oom_score_adj", "CAP_SYS_RESOURCE", os.WriteFile("/proc/self/oom_score_adj", []byte("-1000"), 0)},
		{"mlockall", "CAP_IPC_LOCK", lockMemory()},
	} {
		if guard.err != nil {
			refused, needs = append(refused, guard.name), append(needs, guard.capability)
		}
	}
	if len(refused) == 0 {
		return nil
	}
	return remedy.Wrap(
		fmt.Errorf("replicated volumes can hang or be cut off if this node runs out of memory: the kernel refuses the replicator %s",
			strings.Join(refused, " and ")),
		"give atoll %s, in its container's settings or its unit's CapabilityBoundingSet, and reboot; until then, set memory limits on all pods",
		strings.Join(slices.Compact(needs), " and "))
}

// lockMemory keeps every page in memory once it is used, and the binary from the start. The code for a failing disk
// first runs when that disk can no longer supply it, and a failed page fault would kill or hang the process.
func lockMemory() error {
	err := unix.Mlockall(unix.MCL_CURRENT | unix.MCL_FUTURE | unix.MCL_ONFAULT)
	if err != nil {
		return err
	}
	maps, err := os.ReadFile("/proc/self/maps")
	if err != nil {
		return err
	}
	for line := range strings.Lines(string(maps)) {
		var from, to, offset, inode uintptr
		var permissions, device string
		_, err := fmt.Sscanf(line, "%x-%x %s %x %s %d", &from, &to, &permissions, &offset, &device, &inode)
		if err != nil {
			return err
		}
		if inode == 0 {
			continue
		}
		_, _, errno := unix.Syscall(unix.SYS_MLOCK, from, to-from, 0)
		if errno != 0 {
			return errno
		}
	}
	return nil
}

func prctl(option, value uintptr) error {
	if _, _, errno := syscall.AllThreadsSyscall6(syscall.SYS_PRCTL, option, value, 0, 0, 0, 0); errno != 0 {
		return errno
	}
	return nil
}

// isolateMounts drops what the process does not need from its mount namespace, which the supervisor has made for it.
//
// The last process to leave a namespace unmounts its file systems. In the node's namespace that could be the
// replicator, when a container that holds the node is killed, and it would wait for itself to serve the last writes.
// The copied mounts must go because they would keep other people's disks and the pods' file systems in use.
func isolateMounts() error {
	own, err := os.Readlink("/proc/self/ns/mnt")
	if err != nil {
		return err
	}
	if parent, err := os.Readlink(fmt.Sprintf("/proc/%d/ns/mnt", os.Getppid())); err != nil || parent == own {
		return errors.Join(errors.New("atoll starts this binary itself, in a mount namespace of its own"), err)
	}
	dir, err := os.Getwd()
	if err != nil {
		return err
	}
	mounts, err := mountinfo.GetMounts(nil)
	if err != nil {
		return err
	}
	// Whoever made the namespace, an unmount must not propagate to another one.
	if slices.ContainsFunc(mounts, func(m *mountinfo.Info) bool { return strings.Contains(m.Optional, "shared:") }) {
		return errors.New("atoll starts this binary itself, in a mount namespace that shares no mounts")
	}
	// The copies may have been moved to another disk, behind a link.
	copies, err := filepath.EvalSymlinks(filepath.Join(dir, control.CopiesDir))
	if err != nil {
		copies = dir
	}
	for _, m := range slices.Backward(mounts) {
		// The guard stops pods through their control groups.
		needed := related(m.Mountpoint, dir) || related(m.Mountpoint, copies) || related(m.Mountpoint, "/sys/fs/cgroup")
		if !needed && m.Mountpoint != "/proc" {
			// A mount that is hidden, or went with its parent, is no longer found.
			_ = unix.Unmount(m.Mountpoint, unix.MNT_DETACH|unix.UMOUNT_NOFOLLOW)
		}
	}
	return nil
}

// related reports whether one directory holds the other.
func related(a, b string) bool {
	a, b = strings.TrimSuffix(a, "/")+"/", strings.TrimSuffix(b, "/")+"/"
	return strings.HasPrefix(a, b) || strings.HasPrefix(b, a)
}
