package store

import (
	"errors"
	"io"
	"math"
	"os"

	"golang.org/x/sys/unix"
)

// file is what a copy needs from the file system. Tests substitute a disk that loses power.
type file interface {
	io.ReaderAt
	io.Closer
	// WriteAt returns the exact number of bytes written, also with an error.
	io.WriterAt
	Truncate(size int64) error
	// Datasync makes the content and the size durable.
	Datasync() error
	// Punch makes a range read as zeros and frees its space.
	Punch(off, length int64) error
	// Reserve allocates a range, so that a later write to it does not find the disk full.
	Reserve(off, length int64) error
	// NextData returns the first offset at or after off that may hold something other than zeros, or math.MaxInt64.
	NextData(off int64) int64
	// WriteBehind waits for the writeback that is under way and starts the next. It makes nothing durable.
	WriteBehind() error
	// Evict drops a range from the page cache, as far as the range is clean. Length 0 means up to the end.
	Evict(off, length int64)
	// Sizes returns the file's length and the disk space that it takes.
	Sizes() (length, allocated int64, err error)
}

// osFile is a file on a real file system. Copy's locks keep Close from racing with the uses of the descriptor.
type osFile struct{ *os.File }

func (f osFile) fd() int { return int(f.Fd()) }

func uninterrupted(call func() error) error {
	for {
		if err := call(); !errors.Is(err, unix.EINTR) {
			return err
		}
	}
}

// WriteAt replaces os.File's, which does not count the bytes of a write that ends in an error.
func (f osFile) WriteAt(p []byte, off int64) (int, error) {
	done := 0
	for done < len(p) {
		n, err := unix.Pwrite(f.fd(), p[done:], off+int64(done))
		switch {
		case errors.Is(err, unix.EINTR):
		case err != nil:
			return done, err
		case n == 0:
			return done, io.ErrShortWrite
		default:
			done += n
		}
	}
	return done, nil
}

func (f osFile) Datasync() error {
	return uninterrupted(func() error { return unix.Fdatasync(f.fd()) })
}

func (f osFile) Punch(off, length int64) error {
	err := uninterrupted(func() error {
		return unix.Fallocate(f.fd(), unix.FALLOC_FL_PUNCH_HOLE|unix.FALLOC_FL_KEEP_SIZE, off, length)
	})
	if errors.Is(err, unix.EOPNOTSUPP) {
		return writeZeros(f, off, length)
	}
	return err
}

func (f osFile) Reserve(off, length int64) error {
	err := uninterrupted(func() error { return unix.Fallocate(f.fd(), unix.FALLOC_FL_KEEP_SIZE, off, length) })
	if errors.Is(err, unix.EOPNOTSUPP) {
		return nil
	}
	return err
}

func (f osFile) NextData(off int64) int64 {
	next, err := unix.Seek(f.fd(), off, unix.SEEK_DATA)
	switch {
	case errors.Is(err, unix.ENXIO):
		return math.MaxInt64
	case err != nil:
		return off
	}
	return next
}

func (f osFile) WriteBehind() error {
	err := uninterrupted(func() error {
		return unix.SyncFileRange(f.fd(), 0, 0, unix.SYNC_FILE_RANGE_WAIT_BEFORE|unix.SYNC_FILE_RANGE_WRITE)
	})
	if errors.Is(err, unix.ENOSYS) {
		return nil
	}
	return err
}

func (f osFile) Evict(off, length int64) {
	_ = unix.Fadvise(f.fd(), off, length, unix.FADV_DONTNEED) // advice only
}

func (f osFile) Sizes() (length, allocated int64, err error) {
	var stat unix.Stat_t
	if err := unix.Fstat(f.fd(), &stat); err != nil {
		return 0, 0, err
	}
	return stat.Size, stat.Blocks * 512, nil
}

func writeZeros(f file, off, length int64) error {
	zeros := make([]byte, min(length, pieceSize))
	for end := off + length; off < end; off += pieceSize {
		if _, err := f.WriteAt(zeros[:min(end-off, pieceSize)], off); err != nil {
			return err
		}
	}
	return nil
}
