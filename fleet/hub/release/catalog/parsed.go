package catalog

import (
	"context"
	"io/fs"
	"sync"
	"sync/atomic"
	"time"

	"github.com/atollhq/atoll/fleet/render/repo"
)

// keepParsedFor outlasts the pause between two batches of a rollout. A hub at rest keeps no repository in memory.
const keepParsedFor = 20 * time.Second

// parsedFleets holds the repositories of the releases that are being assigned. A rollout renders a thousand sites at a
// time; parsing every site file for each batch would cost the square of the fleet's size.
type parsedFleets struct {
	mu      sync.Mutex
	byEntry map[Entry]*parsedFleet
}

type parsedFleet struct {
	fleet  *repo.Fleet // shared: nobody changes it
	files  *reopenedTree
	expiry *time.Timer
}

// SharedFleet is Fleet for callers on the leader that do not change the result.
func (c *Catalog) SharedFleet(ctx context.Context, release string) (*repo.Fleet, error) {
	if !c.Has(release) {
		return c.Fleet(ctx, release)
	}
	return c.sharedFleetAt(ctx, c.Get(release))
}

// sharedFleetAt is fleetAt for callers that do not change the result.
func (c *Catalog) sharedFleetAt(ctx context.Context, e Entry) (*repo.Fleet, error) {
	tree, err := c.treeAt(ctx, e)
	if err != nil {
		return nil, err
	}
	return c.parsed.get(e, tree, func(files fs.FS) (*repo.Fleet, error) { return c.load(ctx, e, files) })
}

// get returns the fleet of an entry, reading its files from tree. Errors are not remembered.
func (p *parsedFleets) get(e Entry, tree fs.FS, load func(fs.FS) (*repo.Fleet, error)) (*repo.Fleet, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if known := p.byEntry[e]; known != nil {
		known.files.current.Store(&tree)
		known.expiry.Reset(keepParsedFor)
		return known.fleet, nil
	}
	files := &reopenedTree{}
	files.current.Store(&tree)
	fleet, err := load(files)
	if err != nil {
		return nil, err
	}
	if p.byEntry == nil {
		p.byEntry = map[Entry]*parsedFleet{}
	}
	p.byEntry[e] = &parsedFleet{fleet, files, time.AfterFunc(keepParsedFor, func() {
		p.mu.Lock()
		defer p.mu.Unlock()
		delete(p.byEntry, e)
	})}
	return fleet, nil
}

// reopenedTree reads a commit through its newest opening, because a repack removes the packs that an older one knows.
type reopenedTree struct{ current atomic.Pointer[fs.FS] }

func (t *reopenedTree) tree() fs.FS { return *t.current.Load() }

func (t *reopenedTree) Open(name string) (fs.File, error)          { return t.tree().Open(name) }
func (t *reopenedTree) ReadFile(name string) ([]byte, error)       { return fs.ReadFile(t.tree(), name) }
func (t *reopenedTree) ReadDir(name string) ([]fs.DirEntry, error) { return fs.ReadDir(t.tree(), name) }
func (t *reopenedTree) Stat(name string) (fs.FileInfo, error)      { return fs.Stat(t.tree(), name) }
func (t *reopenedTree) Lstat(name string) (fs.FileInfo, error)     { return fs.Lstat(t.tree(), name) }
func (t *reopenedTree) ReadLink(name string) (string, error)       { return fs.ReadLink(t.tree(), name) }
