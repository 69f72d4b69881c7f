package health

import (
	"errors"
	"fmt"

	"golang.org/x/sys/unix"

	"github.com/atollhq/atoll/internal/prose"
	"github.com/atollhq/atoll/pkg/status"
)

// DiskProblems reports a data directory that is nearly full or cannot be written.
func DiskProblems(dir string) []status.Problem {
	var fs unix.Statfs_t
	if err := unix.Statfs(dir, &fs); err != nil {
		return []status.Problem{{Severity: status.Failing, Text: fmt.Sprintf("the data directory %s cannot be read: %v", dir, err), Remedy: "check the disk: `dmesg` names its errors"}}
	}
	free, total := fs.Bavail*uint64(fs.Bsize), fs.Blocks*uint64(fs.Bsize) //nolint:gosec // block sizes are positive
	switch {
	case fs.Flags&unix.ST_RDONLY != 0, refusesWrites(dir):
		return []status.Problem{{
			Severity: status.Failing, Text: "the disk of " + dir + " is read-only, most likely because it has failed",
			Remedy: "restart the machine, which checks the disk and mounts it writable again; `dmesg` names its errors, and if they come back, replace it",
		}}
	case free < total*15/100, free < minFreeBytes:
		return []status.Problem{lowSpace(dir, free, total)}
	case fs.Files > 0 && fs.Ffree < fs.Files/50:
		return []status.Problem{{Severity: status.Degraded, Text: "the disk of " + dir + " has hardly any inodes left", Remedy: "delete directories with very many small files"}}
	}
	return nil
}

// minFreeBytes is the free space below which the disk counts as full, because databases stop working.
const minFreeBytes = 64 << 20

// lowSpace says what happens next on a disk that is filling up. The percentages are the kubelet's thresholds.
func lowSpace(dir string, free, total uint64) status.Problem {
	p := status.Problem{
		Severity: status.Degraded, Text: fmt.Sprintf("the disk of %s has only %s left of %s: ", dir, prose.Bytes(free), prose.Bytes(total)),
		Remedy: "delete what is not needed; `du -xh --max-depth=2 " + dir + "` shows what takes the space",
	}
	switch {
	case free < minFreeBytes:
		p.Severity, p.Text = status.Failing, fmt.Sprintf("the disk of %s is full", dir)
	case free < total*5/100:
		p.Text += "pods are evicted until 6 % are free"
	case free < total*10/100:
		p.Text += "images that no pod uses are deleted, and below 5 % pods are evicted"
	default:
		p.Severity = status.Note // images of earlier releases may fill a disk this far
		p.Text += "below 10 % images that no pod uses are deleted, and below 5 % pods are evicted"
	}
	return p
}

// refusesWrites reports whether the file system has stopped writing after an error. Newer kernels still show it as
// writable, to access(2) too, so the only test is to create a file. This one has no name and vanishes on close.
func refusesWrites(dir string) bool {
	fd, err := unix.Open(dir, unix.O_TMPFILE|unix.O_WRONLY|unix.O_CLOEXEC, 0o600)
	if err == nil {
		_ = unix.Close(fd)
	}
	return errors.Is(err, unix.EROFS) || errors.Is(err, unix.EIO)
}
