package health

import (
	"fmt"

	"golang.org/x/sys/unix"

	"github.com/atollhq/atoll/pkg/status"
)

// systemDiskPercent is where the hub's alert DiskFilling begins.
const systemDiskPercent = 85

// SystemDiskProblems reports / and /boot when they fill up, unless they are the file system of the data directory.
func SystemDiskProblems(dataDir string) (problems []status.Problem) {
	seen := map[uint64]bool{}
	for _, dir := range []string{dataDir, "/", "/boot"} {
		var file unix.Stat_t
		var fs unix.Statfs_t
		if unix.Stat(dir, &file) != nil || unix.Statfs(dir, &fs) != nil || seen[file.Dev] {
			continue
		}
		if seen[file.Dev] = true; dir != dataDir {
			problems = append(problems, systemDiskProblem(dir, fs)...)
		}
	}
	return problems
}

// systemDiskProblem is a note, because the node and its pods still work.
func systemDiskProblem(dir string, fs unix.Statfs_t) []status.Problem {
	used := func(free, total uint64) uint64 { return 100 * (total - min(free, total)) / max(total, 1) }
	percent := max(used(fs.Bavail, fs.Blocks), used(fs.Ffree, fs.Files))
	if percent < systemDiskPercent || (fs.Flags&unix.ST_RDONLY != 0 && fs.Bavail == 0) { // a read-only image is always full
		return nil
	}
	return []status.Problem{{
		Severity: status.Note, Text: fmt.Sprintf("the file system %s is %d%% full", dir, percent),
		Remedy: "free space there, as by removing old kernels, or host updates will fail",
	}}
}
