// Package copytree copies a directory with everything that an application can observe: owners, modes, modification
// times, extended attributes (and so ACLs and capabilities), symbolic and hard links, special files and holes.
//
// It copies in passes, all but the last while the application runs. A pass compares each entry with its copy and writes
// what differs, so it is right whatever the target held before. It skips only entries that the pass before has copied
// and that provably have not changed since; see stamp. That knowledge is in memory alone, so a crash costs a comparison
// and no data. Symbolic links are never followed, even if the application swaps one in during a pass.
package copytree

import (
	"errors"
	"io/fs"
	"math"
	"os"
	"path/filepath"
	"time"

	"golang.org/x/sys/unix"
)

// Copy makes the existing directory to a copy of from, and syncs its file system. It calls stop before the last pass,
// and the source must not change once stop has returned.
func Copy(from, to string, stop func() error) error {
	return copyTree(from, to, quietTime, stop)
}

func copyTree(from, to string, quiet time.Duration, stop func() error) error {
	from, err := filepath.EvalSymlinks(from)
	if err != nil {
		return err
	}
	c := copier{from: from, to: to, quiet: quiet}
	// Each pass leaves the changes of its own duration to the next, so passes go on while they get much shorter.
	for before := time.Duration(math.MaxInt64); ; {
		began := time.Now()
		if err := c.pass(true); err != nil {
			return err
		}
		took := time.Since(began)
		if took < time.Second || took > before/2 {
			break
		}
		before = took
	}
	if err := stop(); err != nil {
		return err
	}
	return c.pass(false)
}

// copier is what one pass leaves to the next.
type copier struct {
	from, to string
	quiet    time.Duration
	copied   map[string]stamp // by the path of the copy
}

func (c *copier) pass(live bool) error {
	p := pass{
		live: live, quiet: c.quiet, before: c.copied, copied: map[string]stamp{},
		linked: map[inode]string{}, taken: map[inode]bool{}, buffers: [2][]byte{make([]byte, chunkBytes), make([]byte, chunkBytes)},
	}
	parent, err := os.Open(filepath.Dir(c.from))
	if err != nil {
		return err
	}
	defer parent.Close()
	if err := p.entry(source{dir: parent, name: filepath.Base(c.from)}, c.to); err != nil {
		return err
	}
	c.copied = p.copied
	dir, err := os.Open(c.to)
	if err != nil {
		return err
	}
	return errors.Join(pathError("sync", c.to, unix.Syncfs(int(dir.Fd()))), dir.Close())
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
