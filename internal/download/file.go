// Package download has the parts of a resumable HTTP download: a partial file that range responses extend, the check of
// its digest, and a stall timeout. Callers name the files, and decide when to try again.
package download

import (
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"strings"
)

// SyncBytes is the interval at which a File is synced, before it grows further. After a power cut, only what follows
// the last multiple may be wrong. One sync of a large file would also stall the datastore on the same disk.
const SyncBytes = 2 << 20

// Errors of Append. Nothing of such a response is kept.
var (
	ErrWrongRange = errors.New("the response is not the requested range")
	ErrTooLong    = errors.New("the download is too long")
)

// File is a partial download.
type File struct {
	Progress func(sizeBytes int64) // optional; called after each write

	file *os.File
	size int64
}

// Open opens or creates a file, and keeps up to keepBytes of its content.
func Open(path string, keepBytes int64) (*File, error) {
	file, err := os.OpenFile(path, os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		return nil, err
	}
	size, err := file.Seek(0, io.SeekEnd)
	if err == nil && size > keepBytes {
		size, err = keepBytes, file.Truncate(keepBytes)
	}
	if err != nil {
		return nil, errors.Join(err, file.Close())
	}
	return &File{file: file, size: size}, nil
}

// Size returns the offset at which the download resumes.
func (f *File) Size() int64 { return f.size }

// Append writes the body of a response that starts at Size, and lets the file grow to maxBytes at most. The start of an
// interrupted body is kept.
func (f *File) Append(response *http.Response, maxBytes int64) error {
	start, status, span := f.size, response.StatusCode, response.Header.Get("Content-Range")
	continues := (status == http.StatusOK && start == 0) ||
		(status == http.StatusPartialContent && strings.HasPrefix(span, fmt.Sprintf("bytes %d-", start)))
	if !continues {
		return fmt.Errorf("%w: status %d and Content-Range %.80q for offset %d", ErrWrongRange, status, span, start)
	}
	_, err := io.Copy(f, io.LimitReader(response.Body, maxBytes-start+1))
	if f.size > maxBytes {
		f.size = start
		return errors.Join(fmt.Errorf("%w: more than %d bytes", ErrTooLong, maxBytes), f.file.Truncate(start))
	}
	return err
}

// Write appends.
func (f *File) Write(data []byte) (written int, err error) {
	for written < len(data) && err == nil {
		if f.size > 0 && f.size%SyncBytes == 0 {
			if err := f.file.Sync(); err != nil {
				return written, err
			}
		}
		n := min(len(data)-written, int(SyncBytes-f.size%SyncBytes))
		n, err = f.file.WriteAt(data[written:written+n], f.size)
		written, f.size = written+n, f.size+int64(n)
	}
	if f.Progress != nil {
		f.Progress(f.size)
	}
	return written, err
}

// ReadAt implements io.ReaderAt.
func (f *File) ReadAt(data []byte, offset int64) (int, error) { return f.file.ReadAt(data, offset) }

// SHA256 returns the hexadecimal digest. Hashing at the end checks what is on the disk, and an attempt on a bad uplink
// does not read gigabytes first.
func (f *File) SHA256() (string, error) {
	hash := sha256.New()
	_, err := io.Copy(hash, io.NewSectionReader(f, 0, f.size))
	return hex.EncodeToString(hash.Sum(nil)), err
}

// Close makes the content durable.
func (f *File) Close() error { return errors.Join(f.file.Sync(), f.file.Close()) }

// CloseAs makes the content durable, and then renames the file.
func (f *File) CloseAs(path string) error {
	if err := f.Close(); err != nil {
		return err
	}
	return os.Rename(f.file.Name(), path)
}

// Discard closes and removes the file.
func (f *File) Discard() error { return errors.Join(f.file.Close(), os.Remove(f.file.Name())) }
