package node

import (
	"errors"
	"io/fs"
	"os"

	"golang.org/x/sys/unix"

	"github.com/atollhq/atoll/pkg/atomicfile"
)

// systemdRuns tells whether systemd is the init system of this machine.
func systemdRuns() bool {
	info, err := os.Lstat("/run/systemd/system")
	return err == nil && info.IsDir()
}

// cgroupV2 tells whether this machine has the unified hierarchy only.
func cgroupV2() bool {
	var fs unix.Statfs_t
	return unix.Statfs("/sys/fs/cgroup", &fs) == nil && fs.Type == unix.CGROUP2_SUPER_MAGIC
}

// systemdCgroups tells whether pods' cgroups are made through systemd. Where it manages the unified hierarchy, two managers of one
// tree would fight; elsewhere the plain file system is simpler.
func systemdCgroups() bool { return systemdRuns() && cgroupV2() }

// ensureHosts gives a host without /etc/hosts one: containerd copies it for each pod, and the name localhost is known by it. Only a system that was
// made by hand has none.
func ensureHosts(file string) error {
	if _, err := os.Stat(file); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return atomicfile.Write(file, []byte("127.0.0.1 localhost\n::1 localhost\n"), 0o644)
}
