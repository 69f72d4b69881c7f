// Package objects stores objects under slash-separated keys, in a directory or in an S3 bucket. Both have the same
// layout, so an administrator can copy one to the other.
package objects

import (
	"context"
	"io"
	"os"
	"time"

	"github.com/atollhq/atoll/internal/s3"
)

// ErrLocked means that the storage retains an object for now.
var ErrLocked = s3.ErrLocked

// Store holds objects. An object appears whole or not at all, and is durable once Put returns. Open and Stat return
// fs.ErrNotExist for a missing key. Callers validate keys.
type Store interface {
	// Put stores the content of a file that nobody writes to any more. Put may move the file, and leaves it open.
	Put(ctx context.Context, key string, file *os.File) error
	Open(ctx context.Context, key string) (Blob, error)
	Stat(ctx context.Context, key string) (Info, error)
	// Walk visits all objects below a directory, which ends in a slash, in any order.
	Walk(ctx context.Context, dir string, visit func(Info) error) error
	// Remove succeeds for a missing key. Errors: ErrLocked.
	Remove(ctx context.Context, key string) error
}

// Info describes an object.
type Info struct {
	Key      string
	Size     int64
	Modified time.Time
}

// Blob is an open object.
type Blob interface {
	io.ReadSeekCloser
	io.ReaderAt
	Size() int64
}
