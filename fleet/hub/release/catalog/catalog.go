// Package catalog indexes the releases and reproduces them: their repository, cohorts and rendering for today's sites.
//
// A release's commit is rendered again whenever sites change and after every hub restart, perhaps by a newer binary. If
// that binary wrote one byte differently, every site would get new content at once, outside all waves. The catalog
// therefore records the bundle of each variant when a release is made, and reuses it.
package catalog

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"math"
	"path"
	"slices"
	"sort"
	"sync"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/hub/objects"
	"github.com/atollhq/atoll/fleet/hub/rollout/assignment"
	"github.com/atollhq/atoll/fleet/hub/sites"
	"github.com/atollhq/atoll/fleet/hub/source"
	"github.com/atollhq/atoll/fleet/link/content"
	"github.com/atollhq/atoll/fleet/render"
	"github.com/atollhq/atoll/fleet/render/repo"
	"github.com/atollhq/atoll/internal/prose"
)

// Config is what a Catalog needs.
type Config struct {
	Objects  *objects.Client
	Sites    *sites.Store
	Blobs    *content.Store
	Tree     func(ctx context.Context, source *api.Source, commit string) (fs.FS, error)
	Renderer render.Renderer // for commits that were accepted
	// Images returns the image digests that were recorded with a release. Nil pins nothing.
	Images func(release string) render.Images
	Log    *slog.Logger
}

// Entry is what the index holds of a release.
type Entry struct {
	Name   string `json:"name"`
	Number int64  `json:"number"`
	Source string `json:"source"`
	Commit string `json:"commit"`
	Path   string `json:"path,omitempty"` // the directory of an archive that holds the fleet
}

func entryOf(rel *api.Release) Entry {
	return Entry{Name: rel.Name, Number: rel.Spec.Number, Source: rel.Spec.Source, Commit: rel.Spec.Commit, Path: source.ArchivePath(rel)}
}

// Catalog is safe for concurrent use and never waits for a release that is being made. Only the leader loads the
// index; the methods that take a context and no Entry work on every replica.
type Catalog struct {
	cfg    Config
	parsed parsedFleets

	inputsMu sync.Mutex
	inputs   map[string]inputRecord // nil until they are read

	upgradesMu sync.Mutex
	upgrades   map[string]bool // by digest, whether a bundle of the last call of UpgradeApps has a ClusterVersion

	mu       sync.Mutex
	entries  []Entry        // oldest first
	position map[string]int // in entries, by name
}

// New returns a catalog with an empty index.
func New(cfg Config) *Catalog { return &Catalog{cfg: cfg, position: map[string]int{}} }

// Index returns the stored index.
func (c *Catalog) Index() Index { return Index{c.cfg.Sites} }

// Get looks up a release. The entry is zero if there is none.
func (c *Catalog) Get(name string) Entry {
	c.mu.Lock()
	defer c.mu.Unlock()
	if i, ok := c.position[name]; ok {
		return c.entries[i]
	}
	return Entry{}
}

// Has reports whether a release exists.
func (c *Catalog) Has(name string) bool { return c.Get(name).Name != "" }

// Newest returns the name of the release with the highest number, or "".
func (c *Catalog) Newest() string { return c.Before(math.MaxInt64) }

// Before returns the name of the newest release with a lower number, or "".
func (c *Catalog) Before(number int64) string {
	c.mu.Lock()
	defer c.mu.Unlock()
	if older := sort.Search(len(c.entries), func(i int) bool { return c.entries[i].Number >= number }); older > 0 {
		return c.entries[older-1].Name
	}
	return ""
}

// Recent returns up to n releases, newest first.
func (c *Catalog) Recent(n int) []Entry {
	c.mu.Lock()
	defer c.mu.Unlock()
	recent := slices.Clone(c.entries[max(0, len(c.entries)-n):])
	slices.Reverse(recent)
	return recent
}

// BundlesReader returns a function that reads the content of releases, each only once. An unknown release has none.
func (c *Catalog) BundlesReader(ctx context.Context) func(release string) (assignment.Bundles, error) {
	cache := map[string]assignment.Bundles{"": nil}
	return func(name string) (assignment.Bundles, error) {
		if bundles, ok := cache[name]; ok {
			return bundles, nil
		}
		rel, err := c.cfg.Objects.Release(ctx, name)
		if errors.Is(err, sites.ErrNotFound) {
			return nil, nil
		}
		if err != nil {
			return nil, err
		}
		cache[name] = assignment.BundlesOf(rel)
		return cache[name], nil
	}
}

// Fleet reads the repository as it was released. Errors: sites.ErrNotFound.
func (c *Catalog) Fleet(ctx context.Context, release string) (*repo.Fleet, error) {
	rel, err := c.cfg.Objects.Release(ctx, release)
	if err != nil {
		return nil, err
	}
	return c.fleetAt(ctx, entryOf(rel))
}

// Tree returns the files of a release's commit.
func (c *Catalog) Tree(ctx context.Context, rel *api.Release) (fs.FS, error) {
	return c.treeAt(ctx, entryOf(rel))
}

func (c *Catalog) fleetAt(ctx context.Context, e Entry) (*repo.Fleet, error) {
	tree, err := c.treeAt(ctx, e)
	if err != nil {
		return nil, err
	}
	return c.load(ctx, e, tree)
}

func (c *Catalog) treeAt(ctx context.Context, e Entry) (fs.FS, error) {
	src, err := c.cfg.Objects.Source(ctx, e.Source)
	if err != nil {
		return nil, err
	}
	tree, err := c.cfg.Tree(ctx, src, e.Commit)
	if err == nil {
		tree, err = source.Within(tree, e.Path)
	}
	if err != nil {
		return nil, fmt.Errorf("open commit %s of %s: %w", prose.ShortCommit(e.Commit), e.Name, err)
	}
	return tree, nil
}

func (c *Catalog) load(ctx context.Context, e Entry, tree fs.FS) (*repo.Fleet, error) {
	fleet, findings := repo.Load(tree)
	if err := findings.Err(); err != nil {
		return nil, fmt.Errorf("read %s: %w", e.Name, err)
	}
	return fleet, c.dropUnreleased(ctx, e.Name, fleet)
}

// dropUnreleased removes from a released commit the apps that its release does not have. An older hub overlooked files
// such as app.yml; their apps must arrive with the next push and its waves, not with the upgrade of the hub.
func (c *Catalog) dropUnreleased(ctx context.Context, release string, fleet *repo.Fleet) error {
	otherSpelling := func(a *repo.App) bool { return path.Base(a.File) != repo.AppFile }
	if !slices.ContainsFunc(fleet.Apps, otherSpelling) {
		return nil
	}
	rel, err := c.cfg.Objects.Release(ctx, release)
	if err != nil {
		return err
	}
	fleet.Apps = slices.DeleteFunc(fleet.Apps, func(a *repo.App) bool {
		return otherSpelling(a) && !slices.ContainsFunc(rel.Spec.Apps, func(had api.ReleaseApp) bool { return had.Name == a.Name })
	})
	return nil
}
