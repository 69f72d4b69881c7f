package git

import (
	"io"
	"io/fs"

	"github.com/go-git/go-git/v5/plumbing/object"
)

// maxLinkBytes is the longest target of a symbolic link that Linux accepts.
const maxLinkBytes = 4096

// Lstat implements fs.ReadLinkFS. A tree never follows links, so Lstat is Stat.
func (t *treeFS) Lstat(name string) (fs.FileInfo, error) { return t.Stat(name) }

// ReadLink implements fs.ReadLinkFS. The caller decides whether the target is safe to follow.
func (t *treeFS) ReadLink(name string) (string, error) {
	n, err := t.find("readlink", name)
	if err != nil {
		return "", err
	}
	if n.mode&fs.ModeSymlink == 0 {
		return "", &fs.PathError{Op: "readlink", Path: name, Err: fs.ErrInvalid}
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	blob, err := object.GetBlob(t.objects, n.hash)
	if err == nil && blob.Size > maxLinkBytes {
		err = fs.ErrInvalid
	}
	if err != nil {
		return "", &fs.PathError{Op: "readlink", Path: name, Err: err}
	}
	r, err := blob.Reader()
	if err != nil {
		return "", &fs.PathError{Op: "readlink", Path: name, Err: err}
	}
	defer r.Close()
	target, err := io.ReadAll(r)
	if err != nil {
		return "", &fs.PathError{Op: "readlink", Path: name, Err: err}
	}
	return string(target), nil
}
