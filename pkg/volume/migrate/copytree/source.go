package copytree

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"golang.org/x/sys/unix"
)

// errChanged says that the application has removed or replaced an entry while a pass was reading it.
var errChanged = errors.New("changed while it was copied")

// source is an entry of an open directory. Its path is only for messages, because the application can change where a
// path leads.
type source struct {
	dir  *os.File
	name string
}

func (s source) path() string { return filepath.Join(s.dir.Name(), s.name) }

// pinned is a path for the calls that take no directory.
func (s source) pinned() string { return fmt.Sprintf("/proc/self/fd/%d/%s", s.dir.Fd(), s.name) }

func (s source) fail(op string, err error) error {
	for _, race := range []error{unix.ENOENT, unix.ENOTDIR, unix.ELOOP, unix.EINVAL, unix.ENXIO, unix.ERANGE, unix.ENODATA, unix.EWOULDBLOCK} {
		if errors.Is(err, race) {
			return pathError(op, s.path(), fmt.Errorf("%w: %w", errChanged, err))
		}
	}
	return pathError(op, s.path(), err)
}

// open returns the very file or directory that stat describes.
func (s source) open(stat *unix.Stat_t) (*os.File, error) {
	// O_PATH opens nothing yet, so a pipe or a device that has taken the name does no harm.
	handle, err := unix.Openat(int(s.dir.Fd()), s.name, unix.O_PATH|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0)
	if err != nil {
		return nil, s.fail("open", err)
	}
	defer func() { _ = unix.Close(handle) }() // nothing was written
	var now unix.Stat_t
	if err := unix.Fstat(handle, &now); err != nil {
		return nil, s.fail("stat", err)
	}
	if inodeOf(&now) != inodeOf(stat) || kindOf(&now) != kindOf(stat) {
		return nil, s.fail("open", errChanged)
	}
	fd, err := unix.Open(fmt.Sprintf("/proc/self/fd/%d", handle), unix.O_RDONLY|unix.O_CLOEXEC, 0)
	if err != nil {
		return nil, s.fail("open", err)
	}
	return os.NewFile(uintptr(fd), s.path()), nil
}

type inode struct{ device, number uint64 }

func inodeOf(stat *unix.Stat_t) inode { return inode{stat.Dev, stat.Ino} }

func kindOf(stat *unix.Stat_t) uint32 { return stat.Mode & unix.S_IFMT }

// stamp proves that an entry has not changed since it was copied. No application can set the change time, and every
// write, truncation, rename, link and change of an attribute moves it. There are three gaps:
//
//   - Two changes within one tick of the clock get the same time. So only an entry that was quiet before it was read
//     gets a stamp.
//   - A write to a mapped page moves the time only if the page was clean. So a file is written back before it is read.
//   - Some file systems, such as tmpfs, never notice those writes. Their entries get no stamp.
type stamp struct {
	inode
	changed unix.Timespec
	size    int64
}

// quietTime is far above any file system's tick, and above the time between a write's timestamp and its data.
const quietTime = 10 * time.Second

func stampOf(stat *unix.Stat_t) stamp { return stamp{inodeOf(stat), stat.Ctim, stat.Size} }

func (s source) keepsChangeTimes() bool {
	var stat unix.Statfs_t
	return unix.Fstatfs(int(s.dir.Fd()), &stat) == nil &&
		slices.Contains([]uint32{unix.EXT4_SUPER_MAGIC, unix.XFS_SUPER_MAGIC, unix.BTRFS_SUPER_MAGIC}, uint32(stat.Type))
}

// writeBack cleans a file's pages. Unlike fsync it neither flushes the disk nor commits the journal.
func writeBack(file *os.File) error {
	return pathError("write back", file.Name(), unix.SyncFileRange(int(file.Fd()), 0, 0, unix.SYNC_FILE_RANGE_WRITE_AND_WAIT))
}
