// Package copytree copies a directory with everything that an application can observe: owners, modes, modification
// times, extended attributes (and so ACLs and capabilities), symbolic and hard links, special files and holes.
//
// The source must not change meanwhile. Symbolic links are never followed.
package copytree

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"golang.org/x/sys/unix"
)

type inode struct{ device, number uint64 }

// Copy makes the existing directory to a copy of from, and syncs its file system. What to contained is removed.
func Copy(from, to string) error {
	from, err := filepath.EvalSymlinks(from)
	if err != nil {
		return err
	}
	left, err := os.ReadDir(to)
	if err != nil {
		return err
	}
	for _, entry := range left {
		if err := os.RemoveAll(filepath.Join(to, entry.Name())); err != nil {
			return err
		}
	}
	// An interrupted attempt may have set it, and new files would inherit it.
	if err := unix.Removexattr(to, "system.posix_acl_default"); err != nil && !errors.Is(err, unix.ENODATA) && !errors.Is(err, unix.ENOTSUP) {
		return pathError("remove the default ACL of", to, err)
	}
	if err := copyEntry(from, to, map[inode]string{}); err != nil {
		return err
	}
	dir, err := os.Open(to)
	if err != nil {
		return err
	}
	return errors.Join(pathError("sync", to, unix.Syncfs(int(dir.Fd()))), dir.Close())
}

// copyEntry copies one entry of any type. linked has the first copy of each file with several names.
func copyEntry(from, to string, linked map[inode]string) (err error) {
	var stat unix.Stat_t
	if err := unix.Lstat(from, &stat); err != nil {
		return pathError("stat", from, err)
	}
	kind := stat.Mode & unix.S_IFMT
	if id := (inode{stat.Dev, stat.Ino}); kind != unix.S_IFDIR && stat.Nlink > 1 {
		if first, ok := linked[id]; ok {
			return os.Link(first, to)
		}
		linked[id] = to
	}
	switch kind {
	case unix.S_IFDIR:
		err = copyDirectory(from, to, linked)
	case unix.S_IFREG:
		err = copyFile(from, to, stat.Size)
	case unix.S_IFLNK:
		var target string
		if target, err = os.Readlink(from); err == nil {
			err = os.Symlink(target, to)
		}
	default:
		err = pathError("create", to, unix.Mknod(to, kind|0o600, int(stat.Rdev)))
	}
	if err != nil {
		return err
	}
	// After a directory's content, which must not inherit its default ACL and would change its time.
	return copyAttributes(from, to, &stat)
}

func copyDirectory(from, to string, linked map[inode]string) error {
	if err := os.Mkdir(to, 0o700); err != nil && !errors.Is(err, fs.ErrExist) {
		return err
	}
	entries, err := os.ReadDir(from)
	if err != nil {
		return err
	}
	for _, entry := range entries {
		if err := copyEntry(filepath.Join(from, entry.Name()), filepath.Join(to, entry.Name()), linked); err != nil {
			return err
		}
	}
	return nil
}

func copyFile(from, to string, size int64) (err error) {
	in, err := os.OpenFile(from, os.O_RDONLY|unix.O_NOFOLLOW, 0)
	if err != nil {
		return err
	}
	defer in.Close()
	out, err := os.OpenFile(to, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, out.Close()) }()
	for end := int64(0); end < size; {
		start, err := in.Seek(end, unix.SEEK_DATA)
		if errors.Is(err, unix.ENXIO) { // only a hole is left
			break
		} else if err != nil {
			return err
		}
		if end, err = in.Seek(start, unix.SEEK_HOLE); err != nil {
			return err
		}
		if _, err := io.Copy(io.NewOffsetWriter(out, start), io.NewSectionReader(in, start, end-start)); err != nil {
			return err
		}
	}
	return out.Truncate(size)
}

// copyAttributes sets the owner first, because that clears the set-user-ID bit and capabilities.
func copyAttributes(from, to string, stat *unix.Stat_t) error {
	if err := os.Lchown(to, int(stat.Uid), int(stat.Gid)); err != nil {
		return err
	}
	if stat.Mode&unix.S_IFMT != unix.S_IFLNK {
		if err := unix.Chmod(to, stat.Mode&0o7777); err != nil {
			return pathError("chmod", to, err)
		}
	}
	names, err := read(func(buffer []byte) (int, error) { return unix.Llistxattr(from, buffer) })
	if err != nil && !errors.Is(err, unix.ENOTSUP) {
		return pathError("list the extended attributes of", from, err)
	}
	for name := range strings.FieldsFuncSeq(string(names), func(r rune) bool { return r == 0 }) {
		value, err := read(func(buffer []byte) (int, error) { return unix.Lgetxattr(from, name, buffer) })
		if err == nil {
			err = unix.Lsetxattr(to, name, value, 0)
		}
		if err != nil {
			return fmt.Errorf("copy the extended attribute %q of %s: %w", name, from, err)
		}
	}
	return pathError("set the times of", to, unix.UtimesNanoAt(unix.AT_FDCWD, to, []unix.Timespec{stat.Atim, stat.Mtim}, unix.AT_SYMLINK_NOFOLLOW))
}

// read calls get for the size and then for the bytes.
func read(get func([]byte) (int, error)) ([]byte, error) {
	size, err := get(nil)
	if err != nil || size == 0 {
		return nil, err
	}
	buffer := make([]byte, size)
	if size, err = get(buffer); err != nil {
		return nil, err
	}
	return buffer[:size], nil
}

func pathError(op, path string, err error) error {
	if err == nil {
		return nil
	}
	return &fs.PathError{Op: op, Path: path, Err: err}
}

// Measure returns the bytes that a directory occupies and the number of its entries. The directory may be in use.
func Measure(dir string) (bytes, entries int64, err error) {
	if dir, err = filepath.EvalSymlinks(dir); err != nil {
		return 0, 0, err
	}
	err = filepath.WalkDir(dir, func(path string, _ fs.DirEntry, err error) error {
		var stat unix.Stat_t
		if err == nil {
			err = pathError("stat", path, unix.Lstat(path, &stat))
		}
		if errors.Is(err, fs.ErrNotExist) {
			return nil
		}
		bytes, entries = bytes+stat.Blocks*512, entries+1
		return err
	})
	return bytes, entries, err
}
