package objects

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/atollhq/atoll/internal/atomicfile"
)

// Dir is the Store in a directory. The files that Put takes must be on the same file system. Walk is in lexical order.
type Dir string

func (d Dir) path(key string) string { return filepath.Join(string(d), filepath.FromSlash(key)) }

// Put implements Store.
func (d Dir) Put(_ context.Context, key string, file *os.File) error {
	if err := file.Sync(); err != nil {
		return err
	}
	path := d.path(key)
	move := func() error {
		if err := MakeDirs(filepath.Dir(path)); err != nil {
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

// MakeDirs is os.MkdirAll whose directories survive a power cut.
func MakeDirs(dir string) error {
	if _, err := os.Stat(dir); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if err := MakeDirs(filepath.Dir(dir)); err != nil {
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

// Open implements Store.
func (d Dir) Open(_ context.Context, key string) (Blob, error) {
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

// Stat implements Store.
func (d Dir) Stat(_ context.Context, key string) (Info, error) {
	info, err := os.Stat(d.path(key))
	if err != nil {
		return Info{}, err
	}
	return Info{key, info.Size(), info.ModTime()}, nil
}

// Walk implements Store.
func (d Dir) Walk(ctx context.Context, dir string, visit func(Info) error) error {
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
		return visit(Info{key, info.Size(), info.ModTime()})
	})
}

// Remove implements Store.
func (d Dir) Remove(_ context.Context, key string) error {
	if err := os.Remove(d.path(key)); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	// Directories go with their last object, as in a bucket.
	for dir := filepath.Dir(key); strings.Contains(dir, "/") && os.Remove(d.path(dir)) == nil; {
		dir = filepath.Dir(dir)
	}
	return nil
}
