package fetch

import (
	"archive/zip"
	"bytes"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"path"
	"slices"
	"strings"

	"github.com/go-git/go-git/v5/plumbing"
	"github.com/go-git/go-git/v5/plumbing/filemode"
	"github.com/go-git/go-git/v5/plumbing/object"
	"github.com/go-git/go-git/v5/plumbing/storer"

	"github.com/atollhq/atoll/internal/remedy"
)

// A snapshot is the files of a commit as a zip archive, which can be read without unpacking it onto a file system that
// may fold letter case. A symbolic link to a file of the same commit becomes a copy of that file. Other links and
// submodules are left out. These rules decide the digest in fleet.lock: changing them needs a new lock version.

const maxLinkHops = 8

func snapshot(objects storer.EncodedObjectStorer, hash plumbing.Hash) ([]byte, error) {
	commit, err := object.GetCommit(objects, hash)
	if err != nil {
		return nil, remedy.Wrap(fmt.Errorf("the repository has no commit %s", hash),
			"if its history was rewritten, run `atoll fleet lock --update` and commit fleet.lock")
	}
	t := &commitFiles{objects: objects, entries: map[string]object.TreeEntry{}}
	if err := t.list(".", commit.TreeHash); err != nil {
		return nil, err
	}
	var out bytes.Buffer
	archive := zip.NewWriter(&out)
	left := int64(maxTreeBytes)
	for _, name := range slices.Sorted(maps.Keys(t.entries)) {
		blob, err := t.follow(name)
		if err != nil {
			return nil, fmt.Errorf("read %s: %w", name, err)
		}
		if blob == nil {
			continue
		}
		if left -= blob.Size; left < 0 || out.Len() > maxPackBytes {
			return nil, fmt.Errorf("the commit has more than %d MiB of files, or %d MiB compressed", maxTreeBytes>>20, maxPackBytes>>20)
		}
		w, err := archive.Create(name)
		if err == nil {
			err = copyBlob(w, blob)
		}
		if err != nil {
			return nil, fmt.Errorf("read %s: %w", name, err)
		}
	}
	err = archive.Close()
	return out.Bytes(), err
}

type commitFiles struct {
	objects storer.EncodedObjectStorer
	entries map[string]object.TreeEntry // files and links, by path
	visited int                         // directories too: a few tree objects can stand for very many
}

func (t *commitFiles) list(dir string, hash plumbing.Hash) error {
	tree, err := object.GetTree(t.objects, hash)
	if err != nil {
		return fmt.Errorf("read directory %s: %w", dir, err)
	}
	for _, e := range tree.Entries {
		name := path.Join(dir, e.Name)
		if t.visited++; t.visited > maxTreeFiles || len(name) > 4096 {
			return fmt.Errorf("the commit has more than %d files, or a path longer than 4096 bytes", maxTreeFiles)
		}
		switch {
		case !fs.ValidPath(e.Name) || e.Name == "." || strings.ContainsAny(e.Name, "/\\"), e.Mode == filemode.Submodule:
			// No kustomization can name it on every system.
		case e.Mode == filemode.Dir:
			if err := t.list(name, e.Hash); err != nil {
				return err
			}
		default:
			t.entries[name] = e
		}
	}
	return nil
}

// follow returns the content that name stands for, or nil for a link that does not lead to a file of the commit.
func (t *commitFiles) follow(name string) (*object.Blob, error) {
	for range maxLinkHops {
		e, ok := t.entries[name]
		if !ok {
			break
		}
		blob, err := object.GetBlob(t.objects, e.Hash)
		if err != nil || e.Mode != filemode.Symlink {
			return blob, err
		}
		var target strings.Builder
		if blob.Size > 4096 {
			break
		}
		if err := copyBlob(&target, blob); err != nil {
			return nil, err
		}
		if path.IsAbs(target.String()) {
			break
		}
		name = path.Join(path.Dir(name), target.String())
	}
	return nil, nil
}

func copyBlob(w io.Writer, blob *object.Blob) error {
	r, err := blob.Reader()
	if err != nil {
		return err
	}
	_, err = io.Copy(w, r)
	return errors.Join(err, r.Close())
}

func openSnapshot(data []byte) (*zip.Reader, error) {
	return zip.NewReader(bytes.NewReader(data), int64(len(data)))
}

// snapshotDigest covers names and contents only. The archive's own bytes depend on the version of the compressor.
func snapshotDigest(data []byte) (string, error) {
	archive, err := openSnapshot(data)
	if err != nil {
		return "", err
	}
	var list bytes.Buffer
	for _, file := range archive.File {
		r, err := file.Open()
		if err != nil {
			return "", err
		}
		sum := sha256.New()
		_, err = io.Copy(sum, r)
		if err := errors.Join(err, r.Close()); err != nil {
			return "", err
		}
		fmt.Fprintf(&list, "%x %s\x00", sum.Sum(nil), file.Name)
	}
	return digestOf(list.Bytes()), nil
}
