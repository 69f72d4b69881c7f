package state

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/atollhq/atoll/internal/remedy"
)

// lockFolder keeps other processes out of dir. A lock file of our own, as closing SQLite's file would drop SQLite's locks.
func lockFolder(dir string) (unlock func(), err error) {
	f, err := os.OpenFile(filepath.Join(dir, lockName), os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		return nil, fmt.Errorf("lock the directory of the state: %w", err)
	}
	if err := unix.Flock(int(f.Fd()), unix.LOCK_EX|unix.LOCK_NB); err != nil {
		_ = f.Close()
		if errors.Is(err, unix.EWOULDBLOCK) {
			return nil, remedy.Wrap(fmt.Errorf("%w: %s", ErrInUse, dir), "stop the other process first")
		}
		return nil, fmt.Errorf("lock the directory of the state: %w", err)
	}
	return func() {
		// Closing alone is not enough: a child that this process is starting has the file too, until it runs its program.
		_ = unix.Flock(int(f.Fd()), unix.LOCK_UN)
		_ = f.Close()
	}, nil
}

// syncFile syncs a file that no connection of this process has open.
func syncFile(path string) error {
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	return errors.Join(f.Sync(), f.Close())
}

// Uncache has a file read from the disk that no connection of this process has open. After a sync that failed, which is what may have ended this member
// before, the kernel takes for clean what never got there: the file would be whole until the power fails.
func Uncache(path string) error {
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	if err = f.Sync(); err == nil { // only what is clean can be dropped
		err = unix.Fadvise(int(f.Fd()), 0, 0, unix.FADV_DONTNEED)
	}
	return errors.Join(err, f.Close())
}

// readAhead has the kernel fetch a file that no connection of this process has open, in long requests. SQLite's check of the structure goes from the last page to
// the first, and would wait for each by itself. What cannot be read is noticed by who needs it.
func readAhead(path string) {
	const piece = 128 << 10 // the kernel cuts a request to what it reads ahead by itself, which is seldom less
	f, err := os.Open(path)
	if err != nil {
		return
	}
	defer f.Close()
	size, _ := f.Seek(0, io.SeekEnd)
	for at := int64(0); at < size; at += piece {
		_ = unix.Fadvise(int(f.Fd()), at, piece, unix.FADV_WILLNEED)
	}
}

// bytesOf is s as bytes without a copy: read only.
func bytesOf(s string) []byte { return unsafe.Slice(unsafe.StringData(s), len(s)) }

// view is b as a string without a copy, for look-ups that do not outlive b.
func view(b []byte) string { return unsafe.String(unsafe.SliceData(b), len(b)) }

// makePrivate makes an empty file that only the owner may read. SQLite fills it, and gives what it puts beside it the same mode.
func makePrivate(path string) error {
	f, err := os.OpenFile(path, os.O_CREATE|os.O_WRONLY, 0o600)
	if err != nil {
		return fmt.Errorf("make %s: %w", path, err)
	}
	return f.Close()
}
