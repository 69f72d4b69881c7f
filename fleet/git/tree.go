package git

import (
	"bytes"
	"fmt"
	"io"
	"io/fs"
	"path"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/go-git/go-git/v5/plumbing"
	"github.com/go-git/go-git/v5/plumbing/filemode"
	"github.com/go-git/go-git/v5/plumbing/object"
	"github.com/go-git/go-git/v5/plumbing/storer"
)

// maxTreeEntries bounds the files and folders of one commit: few objects can stand for very many, when folders repeat.
const maxTreeEntries = 100_000

// treeFS is a commit as a file system. Links and submodules appear as what they are and cannot be opened.
type treeFS struct {
	root  *node
	bytes int64 // longest file

	mu      *sync.Mutex // go-git's storage is not for several goroutines
	objects storer.EncodedObjectStorer
}

type node struct {
	name     string
	mode     fs.FileMode
	hash     plumbing.Hash
	children []*node // by name
}

func openTree(objects storer.EncodedObjectStorer, commit plumbing.Hash, limits Limits) (fs.FS, error) {
	c, err := object.GetCommit(objects, commit)
	if err != nil {
		return nil, fmt.Errorf("read commit %s: %w", commit, err)
	}
	t := &treeFS{root: &node{name: ".", mode: fs.ModeDir | 0o555}, bytes: limits.ObjectBytes, mu: &sync.Mutex{}, objects: objects}
	budget := maxTreeEntries
	if err := t.load(t.root, c.TreeHash, limits.Depth, &budget); err != nil {
		return nil, fmt.Errorf("read commit %s: %w", commit, err)
	}
	return t, nil
}

func (t *treeFS) load(dir *node, hash plumbing.Hash, depth int, budget *int) error {
	if depth < 0 {
		return fmt.Errorf("folders are nested too deep")
	}
	tree, err := object.GetTree(t.objects, hash)
	if err != nil {
		return fmt.Errorf("read folder %s: %w", dir.name, err)
	}
	*budget -= len(tree.Entries) // at once, because the entries of every level stay in memory during the descent
	if *budget < 0 {
		return fmt.Errorf("more than %d files", maxTreeEntries)
	}
	for _, e := range tree.Entries {
		if err := checkName(e.Name); err != nil {
			return err
		}
		n := &node{name: e.Name, hash: e.Hash, mode: 0o444}
		switch e.Mode {
		case filemode.Dir:
			n.mode = fs.ModeDir | 0o555
			left := budget
			if dir == t.root && e.Name == GraftFolder {
				left = new(maxGraftEntries)
			}
			if err := t.load(n, e.Hash, depth-1, left); err != nil {
				return err
			}
		case filemode.Symlink:
			n.mode = fs.ModeSymlink | 0o777
		case filemode.Submodule:
			n.mode = fs.ModeIrregular
		}
		dir.children = append(dir.children, n)
	}
	slices.SortFunc(dir.children, func(a, b *node) int { return strings.Compare(a.name, b.name) })
	return nil
}

func (t *treeFS) find(op, name string) (*node, error) {
	if !fs.ValidPath(name) {
		return nil, &fs.PathError{Op: op, Path: name, Err: fs.ErrInvalid}
	}
	n := t.root
	if name == "." {
		return n, nil
	}
	for _, part := range strings.Split(name, "/") {
		i, ok := slices.BinarySearchFunc(n.children, part, func(c *node, name string) int { return strings.Compare(c.name, name) })
		if !ok {
			return nil, &fs.PathError{Op: op, Path: name, Err: fs.ErrNotExist}
		}
		n = n.children[i]
	}
	return n, nil
}

func (t *treeFS) Open(name string) (fs.File, error) {
	n, err := t.find("open", name)
	if err != nil {
		return nil, err
	}
	if n.mode.IsDir() {
		return &openFile{info: info{t, n}}, nil
	}
	data, err := t.ReadFile(name)
	if err != nil {
		return nil, err
	}
	return &openFile{info: info{t, n}, Reader: bytes.NewReader(data)}, nil
}

// ReadFile implements fs.ReadFileFS.
func (t *treeFS) ReadFile(name string) ([]byte, error) {
	n, err := t.find("read", name)
	if err != nil {
		return nil, err
	}
	if !n.mode.IsRegular() {
		return nil, &fs.PathError{Op: "read", Path: name, Err: fs.ErrInvalid}
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	blob, err := object.GetBlob(t.objects, n.hash)
	if err != nil {
		return nil, &fs.PathError{Op: "read", Path: name, Err: err}
	}
	r, err := blob.Reader()
	if err != nil {
		return nil, &fs.PathError{Op: "read", Path: name, Err: err}
	}
	defer r.Close()
	data, err := io.ReadAll(io.LimitReader(r, t.bytes))
	if err != nil {
		return nil, &fs.PathError{Op: "read", Path: name, Err: err}
	}
	return data, nil
}

// ReadDir implements fs.ReadDirFS.
func (t *treeFS) ReadDir(name string) ([]fs.DirEntry, error) {
	n, err := t.find("readdir", name)
	if err != nil {
		return nil, err
	}
	if !n.mode.IsDir() {
		return nil, &fs.PathError{Op: "readdir", Path: name, Err: fs.ErrInvalid}
	}
	return t.entries(n), nil
}

func (t *treeFS) entries(n *node) []fs.DirEntry {
	all := make([]fs.DirEntry, 0, len(n.children))
	for _, c := range n.children {
		all = append(all, info{t, c})
	}
	return all
}

// Sub implements fs.SubFS. The generic wrapper would read a file to answer Stat.
func (t *treeFS) Sub(dir string) (fs.FS, error) {
	n, err := t.find("sub", dir)
	if err != nil {
		return nil, err
	}
	return &treeFS{root: &node{name: ".", mode: n.mode, hash: n.hash, children: n.children}, bytes: t.bytes, mu: t.mu, objects: t.objects}, nil
}

// Stat implements fs.StatFS.
func (t *treeFS) Stat(name string) (fs.FileInfo, error) {
	n, err := t.find("stat", name)
	if err != nil {
		return nil, err
	}
	return info{t, n}, nil
}

// info is a file's description and its entry in a folder.
type info struct {
	t *treeFS
	n *node
}

func (i info) Name() string               { return path.Base(i.n.name) }
func (i info) Mode() fs.FileMode          { return i.n.mode }
func (i info) Type() fs.FileMode          { return i.n.mode.Type() }
func (i info) IsDir() bool                { return i.n.mode.IsDir() }
func (i info) ModTime() time.Time         { return time.Time{} }
func (i info) Sys() any                   { return i.n.hash } // a fmt.Stringer: files with the same one are the same
func (i info) Info() (fs.FileInfo, error) { return i, nil }

func (i info) Size() int64 {
	if !i.n.mode.IsRegular() {
		return 0
	}
	i.t.mu.Lock()
	defer i.t.mu.Unlock()
	size, err := i.t.objects.EncodedObjectSize(i.n.hash)
	if err != nil {
		return 0 // reading it will say so
	}
	return size
}

type openFile struct {
	*bytes.Reader
	info  info
	given int
}

func (f *openFile) Stat() (fs.FileInfo, error) { return f.info, nil }
func (f *openFile) Close() error               { return nil }

func (f *openFile) Read(p []byte) (int, error) {
	if f.Reader == nil {
		return 0, &fs.PathError{Op: "read", Path: f.info.n.name, Err: fs.ErrInvalid}
	}
	return f.Reader.Read(p)
}

// ReadDir implements fs.ReadDirFile.
func (f *openFile) ReadDir(n int) ([]fs.DirEntry, error) {
	rest := f.info.t.entries(f.info.n)[f.given:]
	if n > 0 {
		if len(rest) == 0 {
			return nil, io.EOF
		}
		rest = rest[:min(n, len(rest))]
	}
	f.given += len(rest)
	return rest, nil
}
