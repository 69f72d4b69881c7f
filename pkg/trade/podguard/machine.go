package podguard

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"
	"k8s.io/apimachinery/pkg/types"

	"github.com/atollhq/atoll/pkg/failover/podfreezer"
	"github.com/atollhq/atoll/pkg/host/diskqueue"
)

// The files of the I/O controller.
const (
	statV2, limitV2 = "io.stat", "io.max"
	statV1, limitV1 = "blkio.throttle.io_service_bytes_recursive", "blkio.throttle.write_bps_device"
)

// machine measures and limits pods with the kernel's I/O controller, which keeps disks apart. Version 1 sees only what
// a pod submits itself, by flushes and direct I/O. Without a controller no pod is blamed.
type machine struct {
	diskqueue.Disk
	number  string // "MAJOR:MINOR"
	cgroups string // the root of the controller's hierarchy
	v1      bool
}

func newMachine(disk diskqueue.Disk, number, cgroups string) machine {
	m := machine{Disk: disk, number: number, cgroups: cgroups}
	_, err := os.Stat(filepath.Join(cgroups, "blkio"))
	if err == nil {
		m.cgroups, m.v1 = filepath.Join(cgroups, "blkio"), true
		_ = set(m.cgroups, limitV1, number+" 0") // recent kernels count only from a disk's first rule on
	}
	return m
}

// flush commits a new block, and so waits for the journal as well as for the device's queue. The file has no name.
// Errors do not matter here: a full or failed disk is reported elsewhere.
func (m machine) flush() {
	file, err := os.OpenFile(m.Dir, unix.O_TMPFILE|os.O_WRONLY, 0o600)
	if err != nil {
		return
	}
	defer file.Close()
	_, _ = file.Write([]byte{0})
	_ = file.Sync()
}

func (m machine) written() map[types.UID]int64 {
	name, label := statV2, " wbytes="
	if m.v1 {
		name, label = statV1, " Write "
	}
	pods := map[types.UID]int64{}
	for uid, dir := range podfreezer.PodGroups(m.cgroups) {
		text, _ := os.ReadFile(filepath.Join(dir, name)) // the pod may have ended
		pods[uid] = 0
		for line := range strings.Lines(string(text)) {
			if device, _, _ := strings.Cut(line, " "); device != m.number {
				continue
			}
			if _, rest, found := strings.Cut(line, label); found {
				value, _, _ := strings.Cut(strings.TrimSpace(rest), " ")
				pods[uid], _ = strconv.ParseInt(value, 10, 64) // the kernel writes numbers
			}
		}
	}
	return pods
}

func (m machine) limit(pod types.UID, bytesPerSecond int64) error {
	dir, runs := podfreezer.PodGroups(m.cgroups)[pod]
	value := strconv.FormatInt(bytesPerSecond, 10)
	switch {
	case !runs:
		return nil
	case m.v1: // where a limit does not cover the groups below
		return filepath.WalkDir(dir, func(path string, entry fs.DirEntry, err error) error {
			if err == nil && entry.IsDir() {
				err = set(path, limitV1, m.number+" "+value)
			}
			if errors.Is(err, fs.ErrNotExist) || errors.Is(err, unix.ENODEV) { // a container has ended
				return nil
			}
			return err
		})
	case bytesPerSecond == 0:
		value = "max"
	}
	return set(dir, limitV2, m.number+" wbps="+value)
}

func set(cgroup, name, value string) error {
	return os.WriteFile(filepath.Join(cgroup, name), []byte(value), 0o600)
}
