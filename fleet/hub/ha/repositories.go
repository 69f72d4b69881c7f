package ha

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/atollhq/atoll/fleet/hub/ha/lease"
	"github.com/atollhq/atoll/fleet/hub/sites"
	"github.com/atollhq/atoll/internal/atomicfile"
	"github.com/atollhq/atoll/internal/remedy"
)

// repoPrefix is the prefix of a repository's files in the database.
func repoPrefix(repo string) string { return "git/" + repo + ".git/" }

// StoreRepository implements git.Config.Keep. It stores a push's packs first; swapping the refs accepts the push.
func (e *Elector) StoreRepository(ctx context.Context, repo, dir string, old, refs []byte) error {
	err := e.storeRepository(ctx, repo, dir, old, refs)
	if errors.Is(err, sites.ErrLost) || lease.IsFenced(err) {
		return remedy.Wrap(errors.New("another hub leads since this push began"), "push again")
	}
	return err
}

func (e *Elector) storeRepository(ctx context.Context, repo, dir string, old, refs []byte) error {
	term := e.term.Load()
	names, err := e.cfg.Sites.FileNames(ctx, repoPrefix(repo))
	if err != nil {
		return err
	}
	stored := map[string]bool{}
	for _, n := range names {
		stored[n] = true
	}
	packs, err := filepath.Glob(filepath.Join(dir, "objects", "pack", "pack-*"))
	if err != nil {
		return err
	}
	for _, path := range append(packs, filepath.Join(dir, "config"), filepath.Join(dir, "HEAD")) {
		name, err := filepath.Rel(dir, path)
		if err != nil {
			return err
		}
		name = repoPrefix(repo) + filepath.ToSlash(name)
		if stored[name] {
			continue
		}
		data, err := os.ReadFile(path)
		if err != nil {
			return fmt.Errorf("share repository %s: %w", repo, err)
		}
		if err := e.cfg.Sites.PutFile(ctx, name, data); err != nil {
			return err
		}
	}
	// The leader fetched every pack when its term began, so a pack that it lacks was repacked long ago.
	gone := slices.DeleteFunc(names, func(name string) bool {
		_, err := os.Stat(filepath.Join(dir, filepath.FromSlash(strings.TrimPrefix(name, repoPrefix(repo)))))
		return !strings.HasPrefix(name, repoPrefix(repo)+"objects/pack/") || !errors.Is(err, fs.ErrNotExist)
	})
	err = e.cfg.Sites.SwapFile(ctx, term, repoPrefix(repo)+"packed-refs", old, refs, gone...)
	if errors.Is(err, sites.ErrConflict) { // an earlier push was stored, but its acknowledgement was lost
		return remedy.Wrap(errors.Join(errors.New("this hub was behind the database"), e.fetchRepositories(ctx, repoPrefix(repo))), "git fetch, then push again")
	}
	return err
}

// shareRepositories uploads the repositories that the database lacks, because this hub used to run alone.
func (e *Elector) shareRepositories(ctx context.Context) error {
	dirs, err := filepath.Glob(filepath.Join(e.cfg.GitDir, "*.git"))
	if err != nil {
		return err
	}
	for _, dir := range dirs {
		refs, err := os.ReadFile(filepath.Join(dir, "packed-refs"))
		if errors.Is(err, fs.ErrNotExist) {
			continue // nothing has been pushed
		}
		if err != nil {
			return err
		}
		repo := strings.TrimSuffix(filepath.Base(dir), ".git")
		_, err = e.cfg.Sites.File(ctx, repoPrefix(repo)+"packed-refs")
		if errors.Is(err, sites.ErrNotFound) {
			err = e.StoreRepository(ctx, repo, dir, nil, refs)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// fetchRepositories updates the local repositories whose files start with prefix from the database.
func (e *Elector) fetchRepositories(ctx context.Context, prefix string) error {
	names, err := e.cfg.Sites.FileNames(ctx, prefix)
	if err != nil {
		return err
	}
	var last []string // refs come after the packs that they point into
	for _, name := range names {
		path := filepath.Join(e.cfg.DataDir, filepath.FromSlash(name))
		switch filepath.Base(path) {
		case "packed-refs", "HEAD", "config":
			last = append(last, name)
			continue
		}
		if _, err := os.Stat(path); err == nil {
			continue // packs never change
		}
		if err := e.fetchFile(ctx, name, path); err != nil {
			return err
		}
	}
	for _, name := range last {
		if err := e.fetchFile(ctx, name, filepath.Join(e.cfg.DataDir, filepath.FromSlash(name))); err != nil {
			return err
		}
	}
	return nil
}

func (e *Elector) fetchFile(ctx context.Context, name, path string) error {
	data, err := e.cfg.Sites.File(ctx, name)
	if err != nil {
		return err
	}
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		return err
	}
	if local, err := os.ReadFile(path); err == nil && bytes.Equal(local, data) {
		return nil
	}
	return atomicfile.Write(path, data, 0o600)
}
