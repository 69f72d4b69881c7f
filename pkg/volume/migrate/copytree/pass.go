package copytree

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"time"

	"golang.org/x/sys/unix"
)

// pass is one walk through the source.
type pass struct {
	live           bool // the application runs, and another pass follows
	quiet          time.Duration
	before, copied map[string]stamp
	linked         map[inode]string // the first copy of each source with several names
	taken          map[inode]bool   // the copies with several names that belong to a source already
	buffers        [2][]byte
}

// entry makes to a copy of one entry of any type.
func (p *pass) entry(from source, to string) error {
	var stat unix.Stat_t
	seen := time.Now()
	if err := unix.Fstatat(int(from.dir.Fd()), from.name, &stat, unix.AT_SYMLINK_NOFOLLOW); err != nil {
		return from.fail("stat", err)
	}
	shared := kindOf(&stat) != unix.S_IFDIR && stat.Nlink > 1
	if first, ok := p.linked[inodeOf(&stat)]; ok && shared {
		return link(first, to)
	}
	present, err := p.reuse(to, kindOf(&stat))
	if err != nil {
		return err
	}
	unchanged := present && p.before[to] == stampOf(&stat)
	stamped := unchanged || (p.live && seen.Sub(time.Unix(stat.Ctim.Unix())) > p.quiet && from.keepsChangeTimes())
	switch {
	case kindOf(&stat) == unix.S_IFDIR:
		err = p.directory(from, to, &stat)
	case unchanged:
	case kindOf(&stat) == unix.S_IFREG:
		err = p.file(from, to, &stat, stamped)
	default:
		err = special(from, to, &stat)
	}
	// After a directory's content, which changes its time.
	if err == nil && (!unchanged || !modifiedAt(to, stat.Mtim)) {
		err = copyAttributes(from, to, &stat)
	}
	if err != nil {
		return err
	}
	if shared {
		p.linked[inodeOf(&stat)] = to
	}
	if stamped {
		p.copied[to] = stampOf(&stat)
	}
	return nil
}

// reuse reports whether to exists and can become the copy of an entry of that kind. Otherwise it removes what is there.
func (p *pass) reuse(to string, kind uint32) (bool, error) {
	var stat unix.Stat_t
	switch err := unix.Lstat(to, &stat); {
	case errors.Is(err, fs.ErrNotExist):
		return false, nil
	case err != nil:
		return false, pathError("stat", to, err)
	case kindOf(&stat) != kind, p.taken[inodeOf(&stat)]: // the second: two names of one file have become two files
		return false, os.RemoveAll(to)
	case kind == unix.S_IFDIR || stat.Nlink == 1:
		return true, nil
	case kind != unix.S_IFREG: // cheaper to create than to track
		return false, os.Remove(to)
	}
	p.taken[inodeOf(&stat)] = true
	return true, nil
}

func modifiedAt(path string, at unix.Timespec) bool {
	var stat unix.Stat_t
	return unix.Lstat(path, &stat) == nil && stat.Mtim == at
}

func link(first, to string) error {
	want, err := os.Lstat(first)
	if err != nil {
		return err
	}
	if have, err := os.Lstat(to); err == nil && os.SameFile(want, have) {
		return nil
	}
	if err := os.RemoveAll(to); err != nil {
		return err
	}
	return os.Link(first, to)
}

func (p *pass) directory(from source, to string, stat *unix.Stat_t) error {
	dir, err := from.open(stat)
	if err != nil {
		return err
	}
	defer dir.Close()
	names, err := dir.Readdirnames(0)
	if err != nil {
		return from.fail("list", err)
	}
	slices.Sort(names)
	if err := os.Mkdir(to, 0o700); err != nil && !errors.Is(err, fs.ErrExist) {
		return err
	}
	copies, err := os.ReadDir(to)
	if err != nil {
		return err
	}
	for _, entry := range copies { // first, to make room
		if _, wanted := slices.BinarySearch(names, entry.Name()); !wanted {
			if err := os.RemoveAll(filepath.Join(to, entry.Name())); err != nil {
				return err
			}
		}
	}
	for _, name := range names {
		if err := p.entry(source{dir, name}, filepath.Join(to, name)); err != nil && (!p.live || !errors.Is(err, errChanged)) {
			return err
		}
	}
	return nil
}

// special creates a symbolic link, a pipe, a socket or a device anew.
func special(from source, to string, stat *unix.Stat_t) error {
	if err := os.RemoveAll(to); err != nil {
		return err
	}
	if kindOf(stat) != unix.S_IFLNK {
		return pathError("create", to, unix.Mknod(to, kindOf(stat)|0o600, int(stat.Rdev)))
	}
	target, err := os.Readlink(from.pinned())
	if err != nil {
		return from.fail("read the link", err)
	}
	return os.Symlink(target, to)
}
