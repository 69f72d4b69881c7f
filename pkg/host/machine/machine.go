// Package machine inspects the host's operating system and prepares the host to run pods.
package machine

import (
	"context"
	"errors"
	"io/fs"
	"log/slog"
	"os"
	"os/exec"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/atollhq/atoll/internal/atomicfile"
	"github.com/atollhq/atoll/pkg/runtime/bundle"
)

// SystemdRuns reports whether systemd is the init system of this machine.
func SystemdRuns() bool {
	info, err := os.Lstat("/run/systemd/system")
	return err == nil && info.IsDir()
}

// cgroupV2 reports whether this machine has the unified hierarchy only.
func cgroupV2() bool {
	var fs unix.Statfs_t
	return unix.Statfs("/sys/fs/cgroup", &fs) == nil && fs.Type == unix.CGROUP2_SUPER_MAGIC
}

// SystemdCgroups reports whether systemd creates the cgroups of pods. Where systemd manages the unified hierarchy, a
// second manager would conflict with it; elsewhere cgroupfs is simpler.
func SystemdCgroups() bool { return SystemdRuns() && cgroupV2() }

// EnsureHosts creates a missing /etc/hosts, because containerd copies the file for each pod.
func EnsureHosts(file string) error {
	if _, err := os.Stat(file); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return atomicfile.Write(file, []byte("127.0.0.1 localhost\n::1 localhost\n"), 0o644)
}

// LoadModules loads the modules that a stock kernel loads too late: kube-proxy exits without nf_conntrack's settings.
// Nothing would load nf_nat_tftp.
// Failures are ignored, because the modules may be built in and a container may not load any.
func LoadModules(ctx context.Context, log *slog.Logger) {
	for _, module := range []string{"overlay", "nf_conntrack", "nf_tables", "nf_nat_tftp"} {
		if out, err := exec.CommandContext(ctx, "modprobe", module).CombinedOutput(); err != nil {
			log.Debug("kernel module not loaded", "module", module, "err", err, "output", strings.TrimSpace(string(out)))
		}
	}
}

// SearchPath is PATH for this process and its children.
func SearchPath(b bundle.Paths, host string, preferBundled bool) string {
	if preferBundled {
		return strings.Join([]string{b.Bin, b.Aux, host}, string(os.PathListSeparator))
	}
	return b.Path(host)
}
