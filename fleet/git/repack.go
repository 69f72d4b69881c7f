package git

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/go-git/go-git/v5/plumbing"

	"github.com/atollhq/atoll/internal/atomicfile"
)

const (
	// Each push leaves a pack; every reader searches the indexes of all. From so many on the small ones become one.
	repackFrom      = 40
	repackPackBytes = 4 << 20 // larger ones stay as they are
	// repackIndexBytes leaves out packs of more than 2,000 objects too, because a join's time grows with the objects, and
	// the push waits. An index has a header and 28 bytes for each.
	repackIndexBytes = 1072 + 28*2000
	// supersededKept is for how long packs stay that another holds too: a reader may still have them in its list.
	supersededKept   = time.Hour
	supersededFolder = "superseded"
)

// tidy joins small packs and removes those that were joined long ago. The caller holds the repository's lock. Nothing here can lose an
// object: packs go only after the one that holds all of theirs has survived an hour.
func (s *Server) tidy(repo *repository, now time.Time) error {
	packs := filepath.Join(repo.dir, "objects", "pack")
	if err := removeSuperseded(repo.dir, packs, now); err != nil {
		return fmt.Errorf("remove old packs: %w", err)
	}
	sizes, err := smallPacks(repo.dir, packs)
	if err != nil || len(sizes) < repackFrom {
		return err
	}
	small := packsToJoin(sizes)
	hashes, err := objectsOf(packs, small)
	if err != nil {
		return fmt.Errorf("repack: %w", err)
	}
	q, err := newQuarantine(filepath.Join(repo.dir, quarantineFolder))
	if err != nil {
		return err
	}
	defer q.remove()
	sum, err := q.pack(repo.cache.objects(), hashes)
	if err != nil {
		return fmt.Errorf("repack: %w", err)
	}
	if err := q.release(packs); err != nil {
		return fmt.Errorf("repack: %w", err)
	}
	if err := os.MkdirAll(filepath.Join(repo.dir, supersededFolder), 0o700); err != nil {
		return fmt.Errorf("repack: %w", err)
	}
	for _, name := range small {
		if name == "pack-"+sum.String() {
			continue
		}
		if err := atomicfile.Write(filepath.Join(repo.dir, supersededFolder, name), nil, 0o600); err != nil {
			return fmt.Errorf("repack: %w", err)
		}
	}
	s.cfg.Log.Info("packs joined", "repo", repoNameOf(repo), "packs", len(small), "objects", len(hashes))
	return nil
}

// packsToJoin leaves out each pack that is larger than all smaller ones together. An object is then rewritten only when
// its pack at least doubles, and not by every join.
func packsToJoin(sizes map[string]int64) []string {
	names := slices.SortedFunc(maps.Keys(sizes), func(a, b string) int { return cmp.Compare(sizes[a], sizes[b]) })
	var smaller int64
	joined := 0
	for i, name := range names {
		if sizes[name] <= smaller {
			joined = i + 1
		}
		smaller += sizes[name]
	}
	return names[:joined]
}

// smallPacks returns the sizes of the packs, by name without an extension, that are small and not superseded.
func smallPacks(dir, packs string) (map[string]int64, error) {
	names, err := filepath.Glob(filepath.Join(packs, "pack-*.idx"))
	if err != nil {
		return nil, err
	}
	small := map[string]int64{}
	for _, idx := range names {
		name := strings.TrimSuffix(filepath.Base(idx), ".idx")
		info, err := os.Stat(filepath.Join(packs, name+".pack"))
		if err != nil || info.Size() > repackPackBytes {
			continue
		}
		if index, err := os.Stat(idx); err != nil || index.Size() > repackIndexBytes {
			continue
		}
		if _, err := os.Stat(filepath.Join(dir, supersededFolder, name)); errors.Is(err, fs.ErrNotExist) {
			small[name] = info.Size()
		}
	}
	return small, nil
}

func objectsOf(packs string, names []string) ([]plumbing.Hash, error) {
	seen := map[plumbing.Hash]bool{}
	for _, name := range names {
		idx, err := readIndex(packs, name)
		if err != nil {
			return nil, err
		}
		entries, err := idx.Entries()
		if err != nil {
			return nil, fmt.Errorf("read the index of %s: %w", name, err)
		}
		for e, err := entries.Next(); err == nil; e, err = entries.Next() {
			seen[e.Hash] = true
		}
	}
	all := make([]plumbing.Hash, 0, len(seen))
	for h := range seen {
		all = append(all, h)
	}
	slices.SortFunc(all, func(a, b plumbing.Hash) int { return strings.Compare(string(a[:]), string(b[:])) })
	return all, nil
}

func removeSuperseded(dir, packs string, now time.Time) error {
	marks, err := os.ReadDir(filepath.Join(dir, supersededFolder))
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	for _, m := range marks {
		info, err := m.Info()
		if err != nil || now.Sub(info.ModTime()) < supersededKept || !strings.HasPrefix(m.Name(), "pack-") {
			continue
		}
		// The pack first: see release. The mark last: without it the pack would count again.
		for _, path := range []string{filepath.Join(packs, m.Name()+".pack"), filepath.Join(packs, m.Name()+".idx"), filepath.Join(dir, supersededFolder, m.Name())} {
			if err := os.Remove(path); err != nil && !errors.Is(err, fs.ErrNotExist) {
				return err
			}
		}
	}
	return nil
}
