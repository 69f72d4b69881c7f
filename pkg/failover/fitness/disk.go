package fitness

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"golang.org/x/sys/unix"
)

const (
	// ProbeFile is the one block that a disk's check writes again and again. Its content means nothing.
	ProbeFile = ".disk-check"
	// slowFlush makes a commit, which takes two or three flushes in a row, last as long as a customer waits.
	slowFlush = 600 * time.Millisecond
	// Below these, the datastore refuses to grow and the runtime cannot start a container.
	minFreeBytes  = 64 << 20
	minFreeInodes = 256
)

// Disk returns the check that writes and flushes one block in dir. A missing directory is no trouble.
func Disk(dir string) *Check {
	return &Check{
		Work: func(context.Context) Trouble { return diskTrouble(flushBlock(dir)) }, Within: slowFlush,
		Late: Trouble{
			Cause:  "its disk is slow or hangs",
			Remedy: "see with `iostat -x 5` whether something keeps the disk busy; if nothing does, replace the disk or the machine",
		},
	}
}

var errNoInodes = errors.New("no inodes left")

func flushBlock(dir string) error {
	var stat unix.Statfs_t
	err := unix.Statfs(dir, &stat)
	switch {
	case err != nil:
		return err
	case stat.Blocks > 0 && stat.Bavail*uint64(stat.Bsize) < minFreeBytes: //nolint:gosec // block sizes are positive
		return unix.ENOSPC
	case stat.Files > 0 && stat.Ffree < minFreeInodes:
		return errNoInodes
	}
	// Overwriting in place, with a flush of data alone, spares the file system's journal.
	file, err := os.OpenFile(filepath.Join(dir, ProbeFile), os.O_WRONLY|os.O_CREATE|unix.O_DSYNC, 0o600)
	if err != nil {
		return err
	}
	_, err = file.WriteAt(make([]byte, 4096), 0)
	return errors.Join(err, file.Close())
}

func diskTrouble(err error) Trouble {
	switch {
	case err == nil, errors.Is(err, fs.ErrNotExist):
		return Trouble{}
	case errors.Is(err, unix.ENOSPC), errors.Is(err, unix.EDQUOT):
		return Trouble{Cause: "its disk is full", Remedy: "free space there; `du -xh --max-depth=3 /var` shows what takes it"}
	case errors.Is(err, errNoInodes):
		return Trouble{Cause: "its disk has no inodes left", Remedy: "delete directories with very many small files there"}
	case errors.Is(err, unix.EROFS), errors.Is(err, unix.EIO):
		return Trouble{
			Cause:  "its disk is read-only or returns errors",
			Remedy: "switch the machine off and on, which checks the disk; if the errors return, replace the disk or the machine",
		}
	}
	return Trouble{Cause: "it cannot write to its disk: " + err.Error(), Remedy: "run `sudo atoll status` and `dmesg` there"}
}
