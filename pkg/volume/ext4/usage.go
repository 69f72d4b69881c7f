package ext4

import (
	"io/fs"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"
)

// Usage is what df shows for a file system.
type Usage struct {
	TotalBytes, UsedBytes, AvailableBytes int64
	Inodes, UsedInodes, FreeInodes        int64
}

// HasErrors reports whether the file system that is mounted from a device has found damage, and so refuses writes until
// it has been unmounted and checked. It does no I/O.
func HasErrors(device string) bool {
	count, err := os.ReadFile("/sys/fs/ext4/" + filepath.Base(device) + "/errors_count")
	return err == nil && string(count) != "0\n"
}

// Stat returns the usage of the file system mounted on dir. It does no I/O, so blocked writes do not hold it up.
func Stat(dir string) (Usage, error) {
	var s unix.Statfs_t
	if err := unix.Statfs(dir, &s); err != nil {
		return Usage{}, &fs.PathError{Op: "statfs", Path: dir, Err: err}
	}
	return Usage{
		TotalBytes: int64(s.Blocks) * s.Bsize, UsedBytes: int64(s.Blocks-s.Bfree) * s.Bsize, AvailableBytes: int64(s.Bavail) * s.Bsize,
		Inodes: int64(s.Files), UsedInodes: int64(s.Files - s.Ffree), FreeInodes: int64(s.Ffree),
	}, nil
}
