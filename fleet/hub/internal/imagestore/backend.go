package imagestore

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/atollhq/atoll/pkg/atomicfile"
)

// Backend holds objects under slash-separated keys. An object appears whole or not at all, and is durable once Put
// returns. Open and Stat return fs.ErrNotExist for a missing key.
type Backend interface {
	// Put stores the content of a file that nobody writes to any more. Put may move the file, and leaves it open.
	Put(ctx context.Context, key string, file *os.File) error
	Open(ctx context.Context, key string) (Blob, error)
	Stat(ctx context.Context, key string) (Object, error)
	// Walk visits all objects below a directory, which ends in a slash, in any order.
	Walk(ctx context.Context, dir string, visit func(Object) error) error
	// Remove succeeds for a missing key.
	Remove(ctx context.Context, key string) error
}

// Object describes what a Backend holds under a key.
type Object struct {
	Key      string
	Size     int64
	Modified time.Time
}

// directory is the Backend of a single hub. The files that Put takes are on the same file system.
type directory string

func (d directory) path(key string) string { return filepath.Join(string(d), filepath.FromSlash(key)) }

func (d directory) Put(_ context.Context, key string, file *os.File) error {
	if err := file.Sync(); err != nil {
		return err
	}
	path := d.path(key)
	move := func() error {
		if err := makeDirs(filepath.Dir(path)); err != nil {
			return err
		}
		return os.Rename(file.Name(), path)
	}
	err := move()
	if errors.Is(err, fs.ErrNotExist) { // Remove took the empty directory in between
		err = move()
	}
	if err != nil {
		return err
	}
	return atomicfile.SyncDir(filepath.Dir(path))
}

// makeDirs is os.MkdirAll whose directories survive a power cut.
func makeDirs(dir string) error {
	if _, err := os.Stat(dir); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if err := makeDirs(filepath.Dir(dir)); err != nil {
		return err
	}
	if err := os.Mkdir(dir, 0o700); err != nil && !errors.Is(err, fs.ErrExist) {
		return err
	}
	return atomicfile.SyncDir(filepath.Dir(dir))
}

type fileBlob struct {
	*os.File
	size int64
}

func (b fileBlob) Size() int64 { return b.size }

func (d directory) Open(_ context.Context, key string) (Blob, error) {
	file, err := os.Open(d.path(key))
	if err != nil {
		return nil, err
	}
	info, err := file.Stat()
	if err != nil {
		return nil, errors.Join(err, file.Close())
	}
	return fileBlob{file, info.Size()}, nil
}

func (d directory) Stat(_ context.Context, key string) (Object, error) {
	info, err := os.Stat(d.path(key))
	if err != nil {
		return Object{}, err
	}
	return Object{key, info.Size(), info.ModTime()}, nil
}

func (d directory) Walk(ctx context.Context, dir string, visit func(Object) error) error {
	return fs.WalkDir(os.DirFS(string(d)), strings.TrimSuffix(dir, "/"), func(key string, entry fs.DirEntry, err error) error {
		var info fs.FileInfo
		if err == nil {
			info, err = entry.Info()
		}
		switch {
		case errors.Is(err, fs.ErrNotExist):
			return nil
		case err != nil:
			return err
		case ctx.Err() != nil, info.IsDir():
			return ctx.Err()
		}
		return visit(Object{key, info.Size(), info.ModTime()})
	})
}

func (d directory) Remove(_ context.Context, key string) error {
	if err := os.Remove(d.path(key)); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	// Directories go with their last object, as in a bucket.
	for dir := filepath.Dir(key); strings.Contains(dir, "/") && os.Remove(d.path(dir)) == nil; {
		dir = filepath.Dir(dir)
	}
	return nil
}
