package backup

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"time"

	"github.com/atollhq/atoll/internal/atomicfile"
)

// MaxObjectBytes limits every object of a repository.
const MaxObjectBytes = 8 << 20

// MaxObjects limits a listing. At the usual 4 MiB an object, that is 2 TiB.
const MaxObjects = 500_000

// Destination stores the repositories of one site. Object names have the form REPOSITORY/OBJECT; see ValidName.
type Destination interface {
	// Put stores an object whole or not at all, and durably.
	Put(ctx context.Context, name string, data []byte) error
	// Get returns an object, or its first limit bytes if it is longer. Errors: fs.ErrNotExist.
	Get(ctx context.Context, name string, limit int64) ([]byte, error)
	// List returns the objects whose names begin with prefix, in any order.
	List(ctx context.Context, prefix string) ([]Object, error)
	// Delete succeeds for a missing object.
	Delete(ctx context.Context, name string) error
}

// Object is an entry of a listing.
type Object struct {
	Name      string `json:"name"`
	SizeBytes int64  `json:"sizeBytes"`
}

var nameForm = regexp.MustCompile(`^[0-9a-f]{16}/[a-z][0-9A-Za-z-]{0,79}$`)

// ValidName reports whether an object may have this name. A valid name is safe in a path and in a URL.
func ValidName(name string) bool { return nameForm.MatchString(name) }

// Dir is a Destination in a directory, which is created if its parent exists.
type Dir string

func (d Dir) path(name string) (string, error) {
	if !ValidName(name) {
		return "", fmt.Errorf("%w: %q is not the name of a backup object", ErrRefused, name)
	}
	return filepath.Join(string(d), filepath.FromSlash(name)), nil
}

// Put implements Destination.
func (d Dir) Put(_ context.Context, name string, data []byte) error {
	path, err := d.path(name)
	if err != nil {
		return err
	}
	for _, dir := range []string{string(d), filepath.Dir(path)} {
		if err = os.Mkdir(dir, 0o700); err == nil {
			err = atomicfile.SyncDir(filepath.Dir(dir))
		}
		if err != nil && !errors.Is(err, fs.ErrExist) {
			return err
		}
	}
	return atomicfile.Write(path, data, 0o600)
}

// Get implements Destination.
func (d Dir) Get(_ context.Context, name string, limit int64) ([]byte, error) {
	path, err := d.path(name)
	if err != nil {
		return nil, err
	}
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer func() { _ = f.Close() }()
	info, err := f.Stat()
	if err != nil {
		return nil, err
	}
	data := make([]byte, min(limit, info.Size()))
	_, err = io.ReadFull(f, data)
	return data, err
}

// List implements Destination. It also removes the temporary files that a power cut has left.
func (d Dir) List(ctx context.Context, prefix string) ([]Object, error) {
	// A missing parent is a share that is not mounted, which must not look like an empty destination.
	if _, err := os.Stat(filepath.Dir(string(d))); err != nil {
		return nil, fmt.Errorf("list backups: %s", err.Error())
	}
	var objects []Object
	err := fs.WalkDir(os.DirFS(string(d)), ".", func(name string, entry fs.DirEntry, err error) error {
		var info fs.FileInfo
		if err == nil {
			info, err = entry.Info()
		}
		switch {
		case errors.Is(err, fs.ErrNotExist):
		case err != nil:
			return err
		case ValidName(name) && info.Mode().IsRegular() && strings.HasPrefix(name, prefix):
			objects = append(objects, Object{name, info.Size()})
		case strings.HasPrefix(info.Name(), ".") && strings.Contains(name, ".tmp-") && time.Since(info.ModTime()) > 24*time.Hour:
			_ = os.Remove(filepath.Join(string(d), name)) // the next listing tries again
		}
		return ctx.Err()
	})
	return objects, err
}

// Delete implements Destination.
func (d Dir) Delete(_ context.Context, name string) error {
	path, err := d.path(name)
	if err != nil {
		return err
	}
	if err := os.Remove(path); errors.Is(err, fs.ErrNotExist) {
		return nil
	} else if err != nil {
		return err
	}
	// A power cut must not bring back a backup whose packs were deleted after it.
	return atomicfile.SyncDir(filepath.Dir(path))
}
