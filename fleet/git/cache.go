package git

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"sync"

	"github.com/go-git/go-git/v5/plumbing"
	"github.com/go-git/go-git/v5/plumbing/format/idxfile"
)

// repoCache shares between requests what takes longer to parse as a repository grows. Replicas write into the
// directory too, so the files are compared on every use. Callers must not change what the cache returns.
type repoCache struct {
	dir   string
	blobs smallBlobs

	mu       sync.Mutex
	refsText []byte
	refs     map[string]plumbing.Hash
	indexes  map[string]*idxfile.MemoryIndex // by the pack's file name, which is the checksum of the pack

	peeledMu sync.Mutex
	peeled   map[plumbing.Hash]plumbing.Hash // by the value of a tag's ref
}

func (s *Server) cache(name string) *repoCache {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.caches[name] == nil {
		s.caches[name] = &repoCache{dir: s.dir(name), blobs: newSmallBlobs()}
	}
	return s.caches[name]
}

// readRefs reads packed-refs, the only place where this package keeps refs: one file is written atomically, many are not.
func (c *repoCache) readRefs() (map[string]plumbing.Hash, error) {
	text, err := os.ReadFile(filepath.Join(c.dir, refsFile))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("read refs: %w", err)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.refs == nil || !bytes.Equal(text, c.refsText) {
		c.refsText, c.refs = text, parseRefs(text)
	}
	return c.refs, nil
}

// wroteRefs saves the next request from parsing what a push has just written.
func (c *repoCache) wroteRefs(text []byte, refs map[string]plumbing.Hash) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.refsText, c.refs = text, refs
}

// pack is a pack file, by its path in the repository.
type pack struct {
	path  string
	index *idxfile.MemoryIndex
}

// packs lists the packs, and forgets the indexes of those that are gone.
func (c *repoCache) packs() ([]pack, error) {
	const below = "objects/pack"
	c.mu.Lock()
	defer c.mu.Unlock()
	files, err := os.ReadDir(filepath.Join(c.dir, below))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("list packs: %w", err)
	}
	var packs []pack
	indexes := map[string]*idxfile.MemoryIndex{}
	for _, file := range files {
		name, isPack := strings.CutSuffix(file.Name(), ".pack")
		if !isPack || !strings.HasPrefix(name, "pack-") {
			continue
		}
		index := c.indexes[name]
		if index == nil {
			if index, err = readIndex(filepath.Join(c.dir, below), name); err != nil {
				return nil, err
			}
		}
		indexes[name], packs = index, append(packs, pack{filepath.Join(below, file.Name()), index})
	}
	c.indexes = indexes
	return packs, nil
}

func readIndex(packs, name string) (*idxfile.MemoryIndex, error) {
	f, err := os.Open(filepath.Join(packs, name+".idx"))
	if err != nil {
		return nil, fmt.Errorf("read the index of %s: %w", name, err)
	}
	defer func() { _ = f.Close() }()
	index := idxfile.NewMemoryIndex()
	if err := idxfile.NewDecoder(f).Decode(index); err != nil {
		return nil, fmt.Errorf("read the index of %s: %w", name, err)
	}
	if "pack-"+plumbing.Hash(index.PackfileChecksum).String() != name {
		return nil, fmt.Errorf("read the index of %s: the index belongs to another pack", name)
	}
	return index, nil
}

// peeledTags maps the value of each tag's ref to the object that the tag finally names. A damaged tag is left out, so
// that it hides no other ref. Fetching that tag reports the damage.
func (r *repository) peeledTags() map[plumbing.Hash]plumbing.Hash {
	c := r.cache
	c.peeledMu.Lock()
	defer c.peeledMu.Unlock()
	walk, peeled := &walker{repo: r}, make(map[plumbing.Hash]plumbing.Hash, len(c.peeled))
	for name, hash := range r.refs {
		if !strings.HasPrefix(name, "refs/tags/") {
			continue
		}
		if target, known := c.peeled[hash]; known {
			peeled[hash] = target
		} else if target, _, err := walk.peel(hash, map[plumbing.Hash]bool{}); err == nil {
			peeled[hash] = target
		}
	}
	c.peeled = peeled
	return peeled
}
