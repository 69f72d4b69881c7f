package store

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"
)

// A copy exists exactly while its header file does: Create adds that file last, and Remove deletes it first.
const (
	headerName = "header"
	dataName   = "data"
	sumsName   = "sums"
)

// Create makes an empty copy in dir, which reads as zeros, and opens it. Missing parent directories are created.
// Errors: fs.ErrExist if dir holds a copy, ErrRange, ErrFull, ErrBusy.
func Create(dir string, meta Meta) (*Copy, error) {
	c, err := create(dir, meta)
	return c, diskError("create the copy in "+dir, err)
}

func create(dir string, meta Meta) (*Copy, error) {
	if err := meta.validate(); err != nil {
		return nil, err
	}
	if err := makeDirectory(dir); err != nil {
		return nil, err
	}
	lock, err := lockDirectory(dir)
	if err != nil {
		return nil, err
	}
	if err := createFiles(lock, meta); err != nil {
		return nil, errors.Join(err, lock.Close())
	}
	return openLocked(lock)
}

func createFiles(dir *os.File, meta Meta) error {
	path := func(name string) string { return filepath.Join(dir.Name(), name) }
	if _, err := os.Lstat(path(headerName)); err == nil {
		return fs.ErrExist
	} else if !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	slots := append(header{Meta: meta}.encode(), header{Meta: meta, sequence: 1}.encode()...)
	if err := errors.Join(
		createFile(path(dataName), nil, meta.Size),
		createFile(path(sumsName), nil, tableSize(meta.Size)),
		createFile(path(headerName+".new"), slots, headerSize),
		dir.Sync(),
	); err != nil {
		return err
	}
	if err := os.Rename(path(headerName+".new"), path(headerName)); err != nil {
		return err
	}
	return dir.Sync()
}

func createFile(path string, content []byte, size int64) error {
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o600)
	if err != nil {
		return err
	}
	_, err = f.Write(content)
	return errors.Join(err, f.Truncate(size), f.Sync(), f.Close())
}

// makeDirectory is os.MkdirAll whose result survives a power cut.
func makeDirectory(dir string) error {
	parent := filepath.Dir(filepath.Clean(dir))
	if _, err := os.Stat(parent); errors.Is(err, fs.ErrNotExist) {
		if err := makeDirectory(parent); err != nil {
			return err
		}
	}
	if err := os.Mkdir(dir, 0o700); err != nil && !errors.Is(err, fs.ErrExist) {
		return err
	}
	f, err := os.Open(parent)
	if err != nil {
		return err
	}
	return errors.Join(f.Sync(), f.Close())
}

func lockDirectory(dir string) (*os.File, error) {
	f, err := os.Open(dir)
	if err != nil {
		return nil, err
	}
	if err := unix.Flock(int(f.Fd()), unix.LOCK_EX|unix.LOCK_NB); err != nil {
		if errors.Is(err, unix.EWOULDBLOCK) {
			err = ErrBusy
		}
		return nil, errors.Join(err, f.Close())
	}
	return f, nil
}

// directoryLock unlocks explicitly, because a child process that is between fork and exec shares the descriptor and
// would keep the lock for a moment after Close.
type directoryLock struct{ dir *os.File }

func (l directoryLock) Close() error {
	return errors.Join(unix.Flock(int(l.dir.Fd()), unix.LOCK_UN), l.dir.Close())
}

// Open opens the copy in dir. After a crash it first reads the regions that were being written, 2 GiB at most.
// Everything that the opened copy returns is durable.
// Errors: fs.ErrNotExist if dir holds no copy, ErrDamaged, ErrBusy, ErrFull, versioned.ErrNewer.
func Open(dir string) (*Copy, error) {
	lock, err := lockDirectory(dir)
	if err != nil {
		return nil, diskError("open the copy in "+dir, err)
	}
	c, err := openLocked(lock)
	return c, diskError("open the copy in "+dir, err)
}

// openLocked takes over the lock, also when it fails.
func openLocked(lock *os.File) (*Copy, error) {
	dir := lock.Name()
	d := disk{lock: directoryLock{lock}, temporary: func() (file, error) { return temporaryFile(dir) }}
	for _, each := range []struct {
		name string
		file *file
	}{{headerName, &d.header}, {dataName, &d.data}, {sumsName, &d.sums}} {
		f, err := os.OpenFile(filepath.Join(dir, each.name), os.O_RDWR, 0)
		if errors.Is(err, fs.ErrNotExist) && each.name != headerName {
			err = fmt.Errorf("%w: its file %q is missing", ErrDamaged, each.name)
		}
		if err != nil {
			return nil, errors.Join(err, d.close())
		}
		*each.file = osFile{f}
	}
	c, err := open(d)
	if err != nil {
		return nil, errors.Join(err, d.close())
	}
	return c, nil
}

// temporaryFile returns a file without a name, whose space is freed when it is closed or the node restarts.
func temporaryFile(dir string) (file, error) {
	f, err := os.CreateTemp(dir, "view-")
	if err != nil {
		return nil, err
	}
	if err := os.Remove(f.Name()); err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return osFile{f}, nil
}

// Stat returns the metadata of the copy in dir, whether the copy is open or not. The errors are those of Open.
func Stat(dir string) (Meta, error) {
	f, err := os.Open(filepath.Join(dir, headerName))
	if err != nil {
		return Meta{}, diskError("read the copy in "+dir, err)
	}
	h, err := readHeader(f)
	return h.Meta, diskError("read the copy in "+dir, errors.Join(err, f.Close()))
}

// Remove deletes dir with the copy in it, or with what an interrupted Create or Remove left. A missing dir is no error.
// Errors: ErrBusy if the copy is open.
func Remove(dir string) error {
	lock, err := lockDirectory(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return diskError("remove the copy in "+dir, err)
	}
	if err = os.Remove(filepath.Join(dir, headerName)); err == nil || errors.Is(err, fs.ErrNotExist) {
		err = lock.Sync()
	}
	if err == nil {
		err = os.RemoveAll(dir)
	}
	return diskError("remove the copy in "+dir, errors.Join(err, lock.Close()))
}
