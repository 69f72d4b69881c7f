// Package layerfs lays files and whole file systems over a read-only file system, without copying it.
//
// Rendering uses it to show Helm and kustomize fetched content as if it were part of the repository.
package layerfs

import (
	"bytes"
	"io"
	"io/fs"
	"maps"
	"path"
	"slices"
	"strings"
	"time"
)

// FS is a base with additions. An added file wins over a mount, and a mount over the base. Add and Mount must not run
// at the same time as other methods.
type FS struct {
	base   fs.FS
	files  map[string][]byte
	mounts map[string]fs.FS
	dirs   map[string]map[string]bool // the added names in each directory that leads to an addition
}

// New returns a file system that shows base. A nil base is empty.
func New(base fs.FS) *FS {
	return &FS{base: base, files: map[string][]byte{}, mounts: map[string]fs.FS{}, dirs: map[string]map[string]bool{".": {}}}
}

// Add adds or replaces a file, and creates the directories above it.
func (l *FS) Add(name string, data []byte) {
	l.files[name] = data
	l.link(name)
}

// Mount shows files as the directory dir. Mounts must not be nested.
func (l *FS) Mount(dir string, files fs.FS) {
	l.mounts[dir] = files
	l.link(dir)
}

func (l *FS) link(name string) {
	for ; name != "." && name != "/"; name = path.Dir(name) {
		parent := path.Dir(name)
		if l.dirs[parent] == nil {
			l.dirs[parent] = map[string]bool{}
		}
		l.dirs[parent][path.Base(name)] = true
	}
}

// below returns the file system that holds name unless name was added, and the name that it has there.
func (l *FS) below(name string) (fs.FS, string) {
	for dir, files := range l.mounts {
		if name == dir {
			return files, "."
		}
		if rest, ok := strings.CutPrefix(name, dir+"/"); ok {
			return files, rest
		}
	}
	return l.base, name
}

// Stat implements fs.StatFS, so that asking about a file of the base does not read it.
func (l *FS) Stat(name string) (fs.FileInfo, error) {
	if !fs.ValidPath(name) {
		return nil, &fs.PathError{Op: "stat", Path: name, Err: fs.ErrInvalid}
	}
	if data, ok := l.files[name]; ok {
		return info{path.Base(name), int64(len(data)), 0o444}, nil
	}
	if l.dirs[name] != nil || l.mounts[name] != nil {
		return info{path.Base(name), 0, fs.ModeDir | 0o555}, nil
	}
	files, inner := l.below(name)
	if files == nil {
		return nil, &fs.PathError{Op: "stat", Path: name, Err: fs.ErrNotExist}
	}
	return fs.Stat(files, inner)
}

// Open implements fs.FS.
func (l *FS) Open(name string) (fs.File, error) {
	stat, err := l.Stat(name)
	if err != nil {
		return nil, err
	}
	if data, ok := l.files[name]; ok {
		return &file{bytes.NewReader(data), stat}, nil
	}
	files, inner := l.below(name)
	if l.dirs[name] == nil && l.mounts[name] == nil {
		return files.Open(inner)
	}
	entries := map[string]fs.DirEntry{}
	if files != nil {
		if under, err := fs.Stat(files, inner); err == nil && under.IsDir() {
			listed, err := fs.ReadDir(files, inner)
			if err != nil {
				return nil, err
			}
			for _, e := range listed {
				entries[e.Name()] = e
			}
		}
	}
	for child := range l.dirs[name] {
		added, err := l.Stat(path.Join(name, child))
		if err != nil {
			return nil, err
		}
		entries[child] = fs.FileInfoToDirEntry(added)
	}
	d := &directory{stat: stat}
	for _, child := range slices.Sorted(maps.Keys(entries)) {
		d.left = append(d.left, entries[child])
	}
	return d, nil
}

type info struct {
	name string
	size int64
	mode fs.FileMode
}

func (i info) Name() string       { return i.name }
func (i info) Size() int64        { return i.size }
func (i info) Mode() fs.FileMode  { return i.mode }
func (i info) ModTime() time.Time { return time.Time{} }
func (i info) IsDir() bool        { return i.mode.IsDir() }
func (i info) Sys() any           { return nil }

type file struct {
	*bytes.Reader
	stat fs.FileInfo
}

func (f *file) Stat() (fs.FileInfo, error) { return f.stat, nil }
func (f *file) Close() error               { return nil }

type directory struct {
	stat fs.FileInfo
	left []fs.DirEntry
}

func (d *directory) Stat() (fs.FileInfo, error) { return d.stat, nil }
func (d *directory) Close() error               { return nil }

func (d *directory) Read([]byte) (int, error) {
	return 0, &fs.PathError{Op: "read", Path: d.stat.Name(), Err: fs.ErrInvalid}
}

func (d *directory) ReadDir(n int) ([]fs.DirEntry, error) {
	if n > 0 && len(d.left) == 0 {
		return nil, io.EOF
	}
	if n <= 0 || n > len(d.left) {
		n = len(d.left)
	}
	next := d.left[:n:n]
	d.left = d.left[n:]
	return next, nil
}
