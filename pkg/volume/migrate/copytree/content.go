package copytree

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"

	"golang.org/x/sys/unix"
)

const (
	chunkBytes = 1 << 20 // read at once
	blockBytes = 8 << 10 // written if it differs: a page of PostgreSQL
)

// file gives to the content and the holes of a regular file, and writes only the blocks that differ.
func (p *pass) file(from source, to string, stat *unix.Stat_t, stamped bool) (err error) {
	in, err := from.open(stat)
	if err != nil {
		return err
	}
	defer in.Close()
	if stamped {
		if err := writeBack(in); err != nil {
			return err
		}
	}
	out, err := os.OpenFile(to, os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, out.Close()) }()
	had, err := out.Seek(0, io.SeekEnd)
	if err == nil && had != stat.Size {
		err = out.Truncate(stat.Size)
	}
	for at := int64(0); at < stat.Size && err == nil; {
		var start, end int64
		if start, end, err = nextData(in, at, stat.Size); err != nil {
			return from.fail("read", err)
		}
		if at < min(start, had) {
			err = pathError("punch a hole in", to, unix.Fallocate(int(out.Fd()), unix.FALLOC_FL_PUNCH_HOLE|unix.FALLOC_FL_KEEP_SIZE, at, start-at))
		}
		for at = start; at < end && err == nil; at = min(at+chunkBytes, end) {
			err = p.chunk(in, out, at, min(chunkBytes, end-at), at < had)
		}
	}
	return err
}

// nextData returns the first range with data from an offset on, which is empty at size if only a hole is left.
func nextData(file *os.File, at, size int64) (start, end int64, err error) {
	if start, err = file.Seek(at, unix.SEEK_DATA); errors.Is(err, unix.ENXIO) || start >= size {
		return size, size, nil
	} else if err != nil {
		return 0, 0, err
	}
	end, err = file.Seek(start, unix.SEEK_HOLE)
	return start, min(max(end, start+1), size), err // the application may have punched a hole between the two calls
}

func (p *pass) chunk(in, out *os.File, at, length int64, compare bool) error {
	want, have := p.buffers[0][:length], p.buffers[1][:length]
	if _, err := in.ReadAt(want, at); errors.Is(err, io.EOF) {
		return pathError("read", in.Name(), errChanged)
	} else if err != nil {
		return err
	}
	if !compare {
		_, err := out.WriteAt(want, at)
		return err
	}
	if _, err := out.ReadAt(have, at); err != nil {
		return err
	}
	for i := int64(0); i < length; i += blockBytes {
		if end := min(i+blockBytes, length); !bytes.Equal(want[i:end], have[i:end]) {
			if _, err := out.WriteAt(want[i:end], at+i); err != nil {
				return err
			}
		}
	}
	return nil
}

// copyAttributes sets the owner first, because that clears the set-user-ID bit and capabilities.
func copyAttributes(from source, to string, stat *unix.Stat_t) error {
	if err := os.Lchown(to, int(stat.Uid), int(stat.Gid)); err != nil {
		return err
	}
	names, err := attributeNames(from.pinned())
	if err != nil {
		return from.fail("list the extended attributes of", err)
	}
	present, err := attributeNames(to)
	for _, name := range present { // the source has lost it, or the copy has inherited its directory's default ACL
		if !slices.Contains(names, name) && name != "security.selinux" { // which every file must have
			err = errors.Join(err, unix.Lremovexattr(to, name))
		}
	}
	if err != nil {
		return pathError("remove the extended attributes of", to, err)
	}
	if kindOf(stat) != unix.S_IFLNK {
		if err := unix.Chmod(to, stat.Mode&0o7777); err != nil {
			return pathError("chmod", to, err)
		}
	}
	for _, name := range names {
		value, err := read(func(buffer []byte) (int, error) { return unix.Lgetxattr(from.pinned(), name, buffer) })
		if err != nil {
			return from.fail("read the extended attributes of", err)
		}
		if err := unix.Lsetxattr(to, name, value, 0); err != nil {
			return fmt.Errorf("copy the extended attribute %q of %s: %w", name, from.path(), err)
		}
	}
	return pathError("set the times of", to, unix.UtimesNanoAt(unix.AT_FDCWD, to, []unix.Timespec{stat.Atim, stat.Mtim}, unix.AT_SYMLINK_NOFOLLOW))
}

func attributeNames(path string) ([]string, error) {
	names, err := read(func(buffer []byte) (int, error) { return unix.Llistxattr(path, buffer) })
	if errors.Is(err, unix.ENOTSUP) {
		return nil, nil
	}
	return strings.FieldsFunc(string(names), func(r rune) bool { return r == 0 }), err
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
