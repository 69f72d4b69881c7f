package podguard

import (
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"
	"k8s.io/apimachinery/pkg/types"
)

// machine reads the kernel's counters. All of them exist with both versions of cgroups, and without an I/O controller.
type machine struct {
	root    string // the directory that has proc and sys
	dataDir string
	device  string // "MAJOR MINOR" of dataDir's file system
}

func newMachine(root, dataDir string) machine {
	var stat unix.Stat_t
	_ = unix.Stat(dataDir, &stat) // without a device, the busiest one stands in
	return machine{root, dataDir, fmt.Sprint(unix.Major(stat.Dev), unix.Minor(stat.Dev))}
}

// diskstats returns the counters of the data directory's device. Some file systems, such as Btrfs, name no device.
// The device that has been busy longest stands in then.
func (m machine) diskstats() (busy time.Duration, moved int64) {
	const sectorsRead, sectorsWritten, busyMilliseconds, sectorBytes = 5, 9, 12, 512
	for line := range strings.Lines(read(m.root, "proc/diskstats")) {
		f := strings.Fields(line)
		if len(f) <= busyMilliseconds {
			continue
		}
		own, its := f[0]+" "+f[1] == m.device, time.Duration(number(f[busyMilliseconds]))*time.Millisecond
		if own || its > busy {
			busy, moved = its, (number(f[sectorsRead])+number(f[sectorsWritten]))*sectorBytes
		}
		if own {
			break
		}
	}
	return busy, moved
}

func (m machine) busyTime() time.Duration {
	busy, _ := m.diskstats()
	return busy
}

// flush commits a new block, and so waits for the journal as well as for the device's queue. The file has no name.
// Errors do not matter here: a full or failed disk is reported elsewhere.
func (m machine) flush() {
	file, err := os.OpenFile(m.dataDir, unix.O_TMPFILE|os.O_WRONLY, 0o600)
	if err != nil {
		return
	}
	defer file.Close()
	_, _ = file.Write([]byte{0})
	_ = file.Sync()
}

func (m machine) sample() sample {
	s := sample{at: time.Now(), pods: map[types.UID]podIO{}}
	_, s.moved = m.diskstats()
	for uid, dir := range m.cgroups() {
		io := podIO{pending: sum(read(dir, "memory.stat"), "file_dirty", "file_writeback", "total_dirty", "total_writeback")}
		for _, pid := range processes(dir) { // a process's counters include those of the children that it has reaped
			io.issued += sum(read(m.root, "proc", strconv.Itoa(pid), "io"), "read_bytes:", "write_bytes:")
		}
		s.pods[uid] = io
	}
	return s
}

func (m machine) kill(pod types.UID) {
	if dir, ok := m.cgroups()[pod]; ok {
		for _, pid := range processes(dir) {
			_ = unix.Kill(pid, unix.SIGKILL) // the process may have ended
		}
	}
}

// cgroups returns the pods' memory cgroups, as the cgroupfs and systemd drivers name them.
func (m machine) cgroups() map[types.UID]string {
	dirs := map[types.UID]string{}
	for _, pattern := range []string{"kubepods*/*pod*", "kubepods*/*/*pod*", "memory/kubepods*/*pod*", "memory/kubepods*/*/*pod*"} {
		matches, _ := filepath.Glob(filepath.Join(m.root, "sys/fs/cgroup", pattern)) // the pattern is valid
		for _, dir := range matches {
			name := strings.TrimSuffix(filepath.Base(dir), ".slice")
			if uid := name[strings.LastIndex(name, "pod")+len("pod"):]; len(uid) >= 32 {
				dirs[types.UID(strings.ReplaceAll(uid, "_", "-"))] = dir
			}
		}
	}
	return dirs
}

func processes(cgroup string) (pids []int) {
	_ = filepath.WalkDir(cgroup, func(path string, entry fs.DirEntry, err error) error { // a cgroup may vanish meanwhile
		if err == nil && entry.IsDir() {
			for field := range strings.FieldsSeq(read(path, "cgroup.procs")) {
				if pid := int(number(field)); pid > 1 { // 0 stands for a process of another namespace
					pids = append(pids, pid)
				}
			}
		}
		return nil
	})
	return pids
}

// sum adds the numbers of the lines that begin with one of the labels.
func sum(text string, labels ...string) (total int64) {
	for line := range strings.Lines(text) {
		for _, label := range labels {
			if value, ok := strings.CutPrefix(line, label+" "); ok {
				total += number(value)
			}
		}
	}
	return total
}

func number(text string) int64 {
	n, _ := strconv.ParseInt(strings.TrimSpace(text), 10, 64) // a missing number counts as 0
	return n
}

func read(path ...string) string {
	text, _ := os.ReadFile(filepath.Join(path...)) // a process or cgroup may have ended
	return string(text)
}
