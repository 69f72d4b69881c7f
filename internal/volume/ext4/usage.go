package ext4

import (
	"io/fs"

	"golang.org/x/sys/unix"
)

// Usage is what df shows for a file system.
type Usage struct {
	TotalBytes, UsedBytes, AvailableBytes int64
	Inodes, UsedInodes, FreeInodes        int64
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
