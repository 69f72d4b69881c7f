package source

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"time"

	"github.com/atollhq/atoll/fleet/render/fetch"
	"github.com/atollhq/atoll/fleet/render/lockfile"
	"github.com/atollhq/atoll/fleet/render/repo"
)

// Fetched is what packages archive and remote have stored: charts, bases, files and archives. Both packages set an
// entry's modification time whenever they use it.
type Fetched struct {
	Dir    string
	Shared interface { // nil for a single hub
		Names(ctx context.Context) ([]string, error)
		Delete(ctx context.Context, name string) error
	}
}

// fetchedName does not match what a newer hub may store, because FetchedBy would not know who needs it.
var fetchedName = regexp.MustCompile(`^((blob-|git-[0-9a-f]{40}-)?[0-9a-f]{64}|\.fetch-\w+)$`)

// FetchedBy returns the names of the entries that a repository needs.
func FetchedBy(fleet *repo.Fleet) (names []string, err error) {
	for _, app := range fleet.Apps {
		if app.Archive != nil {
			names = append(names, strings.TrimPrefix(app.Archive.Checksum, "sha256:"))
		}
	}
	repositories := []*repo.Fleet{fleet}
	for _, t := range fleet.Teams {
		if own := fleet.Of(t.Name); own != nil {
			repositories = append(repositories, own)
		}
	}
	for _, one := range repositories {
		data, err := repo.ReadFile(one.Files, lockfile.Name)
		if errors.Is(err, fs.ErrNotExist) {
			continue
		}
		if err != nil {
			return nil, err
		}
		lock, err := lockfile.Parse(data)
		if err != nil && one.Owner == nil { // a team's unreadable lock pins nothing, or its push would have been refused
			return nil, err
		}
		names = append(names, fetch.StoredNames(lock)...)
	}
	return names, nil
}

func (f Fetched) path(name string) string {
	if strings.HasPrefix(name, "blob-") || strings.HasPrefix(name, "git-") {
		return filepath.Join(f.Dir, "remote", name)
	}
	return filepath.Join(f.Dir, name)
}

func (f Fetched) idle(name string, since time.Time) bool {
	info, err := os.Stat(f.path(name))
	return errors.Is(err, fs.ErrNotExist) || (err == nil && info.ModTime().Before(since))
}

// Idle returns the entries that this replica has not used since a time, and the remains of interrupted downloads.
func (f Fetched) Idle(ctx context.Context, since time.Time) (idle map[string]bool, err error) {
	var names []string
	if f.Shared != nil {
		if names, err = f.Shared.Names(ctx); err != nil {
			return nil, err
		}
	}
	for _, dir := range []string{f.Dir, filepath.Join(f.Dir, "remote")} {
		entries, err := os.ReadDir(dir)
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return nil, err
		}
		for _, entry := range entries {
			names = append(names, entry.Name())
		}
	}
	idle = map[string]bool{}
	for _, name := range names {
		if fetchedName.MatchString(name) && f.idle(name, since) {
			idle[name] = true
		}
	}
	return idle, nil
}

// Remove deletes an entry that Idle has returned, unless a push has used it in the meantime.
func (f Fetched) Remove(ctx context.Context, name string, since time.Time) (removed bool, err error) {
	if !f.idle(name, since) {
		return false, nil
	}
	// A half-deleted archive must not keep its name, under which it would pass for complete.
	trash := filepath.Join(f.Dir, ".fetch-removed")
	if err := os.RemoveAll(trash); err != nil {
		return false, err
	}
	if err := os.Rename(f.path(name), trash); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return false, err
	}
	if f.Shared != nil {
		err = f.Shared.Delete(ctx, name)
	}
	return true, errors.Join(err, os.RemoveAll(trash))
}
