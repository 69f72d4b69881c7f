// Package workcopy carries the files of a fleet repository from the client to the hub, for a plan. The form is a ZIP
// archive, which the hub reads in memory and never unpacks to disk.
package workcopy

import (
	"archive/zip"
	"bytes"
	"fmt"
	"io/fs"
	"path"
	"strings"

	"github.com/atollhq/atoll/fleet/render/repo"
	"github.com/atollhq/atoll/internal/remedy"
)

// MaxBytes bounds a packed working copy.
const MaxBytes = 32 << 20

// maxEntries bounds files and directories together. Package repo has the same kind of limit, but skips hidden names.
const maxEntries = 2 * repo.MaxFiles

// entrySignature begins each entry in the directory of a ZIP archive.
const entrySignature = "PK\x01\x02"

var errTooManyEntries = fmt.Errorf("read the working copy: more than %d files and directories", maxEntries)

// Pack takes repo.Fleet.Files, in which the permitted symbolic links are resolved. Other links are left out: an
// untrusted branch could point one at the credentials of the CI job. So are .git and the hidden directories at the top.
// Hidden files are packed, because Helm reads .helmignore and kustomize may read .env.
func Pack(files fs.FS) ([]byte, error) {
	var packed bytes.Buffer
	archive := zip.NewWriter(&packed)
	err := fs.WalkDir(files, ".", func(name string, e fs.DirEntry, err error) error {
		switch {
		case err != nil || name == ".":
			return err
		case e.IsDir() && (e.Name() == ".git" || strings.HasPrefix(name, ".")):
			return fs.SkipDir
		case !e.Type().IsRegular():
			return nil
		}
		data, err := repo.ReadFile(files, name)
		if err != nil {
			return fmt.Errorf("%s: %w", repo.Printable(name), err)
		}
		w, err := archive.Create(name)
		if err == nil {
			_, err = w.Write(data)
		}
		if packed.Len() > MaxBytes {
			return fs.SkipAll
		}
		return err
	})
	if err == nil {
		err = archive.Close()
	}
	if err == nil && packed.Len() > MaxBytes {
		err = fmt.Errorf("the files take more than %d MiB when compressed", MaxBytes>>20)
	}
	if err != nil {
		return nil, remedy.Wrap(fmt.Errorf("pack the working copy: %w", err), "remove the files that no app needs")
	}
	return packed.Bytes(), nil
}

// Open checks the limits, and returns the files. archive/zip refuses to read more of a file than its header declares.
func Open(packed []byte) (fs.FS, error) {
	// archive/zip holds the whole directory in memory, whatever count the archive declares.
	if bytes.Count(packed, []byte(entrySignature)) > maxEntries {
		return nil, errTooManyEntries
	}
	archive, err := zip.NewReader(bytes.NewReader(packed), int64(len(packed)))
	if err != nil {
		return nil, fmt.Errorf("read the working copy: %w", err)
	}
	entries, total := map[string]bool{".": true}, uint64(0)
	for _, f := range archive.File {
		name := repo.Printable(f.Name)
		switch total += f.UncompressedSize64; {
		case !fs.ValidPath(f.Name) || len(f.Name) > repo.MaxPath || strings.Contains(f.Name, `\`) || entries[f.Name] || !f.Mode().IsRegular():
			return nil, fmt.Errorf("read the working copy: %s is not a plain file with a valid name of its own", name)
		case f.UncompressedSize64 > repo.MaxFileBytes || total > repo.MaxBytes:
			return nil, fmt.Errorf("read the working copy: %s exceeds %d MiB for a file or %d MiB for all", name, repo.MaxFileBytes>>20, repo.MaxBytes>>20)
		}
		for at := f.Name; !entries[at]; at = path.Dir(at) {
			entries[at] = true
		}
		if len(entries) > maxEntries {
			return nil, errTooManyEntries
		}
	}
	return archive, nil
}
