package unlock

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/pkg/config"
)

// Leaks lists the places where this node keeps secrets or data without encryption.
func (v Vault) Leaks(cfg config.Config) (leaks []error) {
	if err := v.checkSwap(); err != nil {
		leaks = append(leaks, err)
	}
	for _, s := range []struct{ setting, path string }{
		{"token-file", cfg.TokenFile}, {"agent-token-file", cfg.AgentTokenFile}, {"hub-token-file", cfg.HubTokenFile},
		{"write-kubeconfig", cfg.Kubeconfig}, {"private-registry", cfg.PrivateRegistry}, {"datastore-keyfile", cfg.DatastoreKeyFile},
		{"snapshot-s3-credentials", cfg.SnapshotS3Keys}, {"default-local-storage-path", cfg.LocalStoragePath},
	} {
		if v.exposed(s.path) {
			leaks = append(leaks, remedy.Wrap(fmt.Errorf("%s (%s) is not encrypted", s.path, s.setting),
				"set %s to a path below /etc/atoll or %s, and shred the old files", s.setting, v.DataDir))
		}
	}
	token := regexp.MustCompile(`(?m)^[^#\n]*(ATOLL_(AGENT_|HUB_)?TOKEN=|--(agent-|hub-)?token[ =])["']?\w`)
	for _, pattern := range []string{"etc/default/atoll*", "etc/sysconfig/atoll*", "etc/systemd/system/atoll*", "etc/systemd/system/atoll*.d/*"} {
		files, _ := filepath.Glob(filepath.Join(v.Root, pattern)) // the patterns are valid
		for _, file := range files {
			if text, err := os.ReadFile(file); err == nil && token.Match(text) && v.exposed(file) {
				leaks = append(leaks, remedy.Wrap(fmt.Errorf("%s holds a token and is not encrypted", file),
					"move the token to /etc/atoll/config.yaml, and shred the old file"))
			}
		}
	}
	return leaks
}

// exposed reports whether path exists, and is stored on a disk in clear text.
func (v Vault) exposed(path string) bool {
	var stat unix.Statx_t
	var system unix.Statfs_t
	if unix.Statx(unix.AT_FDCWD, path, 0, unix.STATX_TYPE, &stat) != nil || unix.Statfs(path, &system) != nil {
		return false
	}
	major, minor := stat.Dev_major, stat.Dev_minor
	if stat.Mode&unix.S_IFMT == unix.S_IFBLK {
		major, minor = stat.Rdev_major, stat.Rdev_minor
	} else if stat.Attributes&unix.STATX_ATTR_ENCRYPTED != 0 || system.Type == unix.TMPFS_MAGIC || system.Type == unix.RAMFS_MAGIC {
		return false
	}
	return !dmCrypt(filepath.Join(v.Root, fmt.Sprintf("sys/dev/block/%d:%d", major, minor)))
}

// dmCrypt reports whether a block device, given by its directory in sysfs, is dm-crypt or lies wholly on dm-crypt.
func dmCrypt(device string) bool {
	if uuid, err := os.ReadFile(device + "/dm/uuid"); err == nil && strings.HasPrefix(string(uuid), "CRYPT-") {
		return true
	}
	below, _ := filepath.Glob(device + "/slaves/*") // the pattern is valid
	return len(below) > 0 && !slices.ContainsFunc(below, func(d string) bool { return !dmCrypt(d) })
}

func (v Vault) checkSwap() error {
	table, _ := os.ReadFile(filepath.Join(v.Root, "proc/swaps")) // a kernel without swap has none
	for line := range strings.Lines(string(table)) {
		path, _, _ := strings.Cut(line, " ")
		path = strings.ReplaceAll(path, `\040`, " ")
		if filepath.IsAbs(path) && !strings.HasPrefix(path, "/dev/zram") && v.exposed(path) {
			return remedy.Wrap(fmt.Errorf("the swap space %s is not encrypted, so keys in memory can reach the disk", path),
				"run `swapoff -a` and remove it from /etc/fstab, or use zram or dm-crypt for swap")
		}
	}
	return nil
}
