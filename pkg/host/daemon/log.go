package daemon

import (
	"errors"
	"io"
	"os"
	"path/filepath"
	"syscall"
)

// Log is a file that a child appends to. One older file is kept, with the suffix ".1".
type Log struct {
	Path     string
	MaxBytes int64 // the size at which the file is rotated
}

// Open rotates the log if that is due, and returns the file to pass to a child.
func (l Log) Open() (*os.File, error) {
	if err := os.MkdirAll(filepath.Dir(l.Path), 0o700); err != nil {
		return nil, err
	}
	l.Rotate()
	return os.OpenFile(l.Path, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
}

// Rotate copies and truncates a log that has reached MaxBytes, because a running child cannot open another file. The
// log is truncated even if the copy fails, since the likely cause is a full disk. A child that must lose no line holds
// flock while writing.
func (l Log) Rotate() {
	info, err := os.Stat(l.Path)
	if err != nil || info.Size() < l.MaxBytes {
		return
	}
	file, err := os.Open(l.Path)
	if err != nil {
		return
	}
	defer func() { _ = file.Close() }()
	if errors.Is(syscall.Flock(int(file.Fd()), syscall.LOCK_EX|syscall.LOCK_NB), syscall.EWOULDBLOCK) {
		return // the writer may hang; the next call tries again
	}
	if older, err := os.OpenFile(l.Path+".1", os.O_CREATE|os.O_TRUNC|os.O_WRONLY, 0o600); err == nil {
		// A log can grow without limit while atoll is stopped, and a whole copy could fill the disk.
		_, _ = io.Copy(older, io.NewSectionReader(file, max(0, info.Size()-2*l.MaxBytes), 2*l.MaxBytes))
		_ = older.Close()
	}
	_ = os.Truncate(l.Path, 0)
}
