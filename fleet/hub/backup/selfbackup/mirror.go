package selfbackup

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/internal/objects"
	"github.com/atollhq/atoll/internal/contract/backup"
	"github.com/atollhq/atoll/internal/prose"
	"github.com/atollhq/atoll/internal/remedy"
)

const (
	parallelSites = 4
	copyPasses    = 3
)

// mirror brings the copy of the sites' backups up to date.
//
// A deletion reaches the copy only when every archive from before it has expired. The hub cannot tell a site's pruning
// from a failing disk or an intruder at the site, and the copy must outlast those.
type mirror struct {
	from    objects.Store
	fromDir string
	to      store
	// now and oldest are the times of the newest and the oldest archive.
	now, oldest time.Time

	copied atomic.Int64
}

// run goes on after a site has failed, so that one unreadable object does not cost the other sites their copy.
func (m *mirror) run(ctx context.Context, limit time.Duration) error {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	names := map[string]bool{}
	note := func(site, _ string, _ objects.Info) error { names[site] = true; return nil }
	if err := errors.Join(walkSites(ctx, m.from, m.fromDir, note), walkSites(ctx, m.to, copiesDir, note)); err != nil {
		return err
	}
	var mu sync.Mutex
	failed := map[string]error{}
	var group errgroup.Group
	group.SetLimit(parallelSites)
	for _, site := range slices.Sorted(maps.Keys(names)) {
		group.Go(func() error {
			if err := m.site(ctx, site); err != nil {
				mu.Lock()
				defer mu.Unlock()
				failed[site] = err
			}
			return nil
		})
	}
	_ = group.Wait() // the errors are in failed
	switch {
	case len(failed) == 0:
		return nil
	case errors.Is(ctx.Err(), context.DeadlineExceeded):
		return remedy.Wrap(fmt.Errorf("%s did not finish before the next backup", prose.Count(len(failed), "site")),
			"the copy continues by itself; if this lasts, raise --hub-backup-interval or choose a faster destination")
	}
	first := slices.Min(slices.Collect(maps.Keys(failed)))
	return fmt.Errorf("%s failed, first %s: %w", prose.Count(len(failed), "site"), first, failed[first])
}

// walkSites visits the objects below dir that are named SITE/REPOSITORY/OBJECT.
func walkSites(ctx context.Context, in objects.Store, dir string, visit func(site, name string, o objects.Info) error) error {
	return in.Walk(ctx, dir, func(o objects.Info) error {
		if site, name, _ := strings.Cut(strings.TrimPrefix(o.Key, dir), "/"); wire.ValidName(site) && backup.ValidName(name) {
			return visit(site, name, o)
		}
		return nil
	})
}

// listing is the objects of one site, by REPOSITORY/OBJECT.
type listing map[string]objects.Info

func list(ctx context.Context, in objects.Store, dir string) (listing, error) {
	all := listing{}
	err := in.Walk(ctx, dir, func(o objects.Info) error {
		if name := strings.TrimPrefix(o.Key, dir); backup.ValidName(name) {
			all[name] = o
		}
		return nil
	})
	return all, err
}

func isManifest(name string) bool { return strings.Contains(name, "/"+backup.ManifestPrefix) }

func (m *mirror) site(ctx context.Context, site string) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	copies, err := list(ctx, m.to, copiesDir+site+"/")
	if err != nil {
		return err
	}
	for range copyPasses {
		var present listing
		present, err = m.copySite(ctx, site, copies)
		if err == nil {
			return m.expire(ctx, site, present, copies)
		} else if !errors.Is(err, errVanished) {
			break
		}
	}
	return err
}

// copySite adds to copies what they lack, and returns what the hub has. The site may back up and prune meanwhile. The
// manifests are listed before the packs and copied after them, so the copy never gets a manifest without its packs.
// Errors: errVanished if a manifest has expired, since the backup that replaces it is then not copied yet.
func (m *mirror) copySite(ctx context.Context, site string, copies listing) (present listing, err error) {
	dir := m.fromDir + site + "/"
	earlier, err := list(ctx, m.from, dir)
	if err != nil {
		return nil, err
	}
	if present, err = list(ctx, m.from, dir); err != nil {
		return nil, err
	}
	for _, part := range []struct {
		manifests bool
		of        listing
	}{{false, present}, {true, earlier}} {
		for _, name := range slices.Sorted(maps.Keys(part.of)) {
			o := part.of[name]
			if have, exists := copies[name]; isManifest(name) != part.manifests || (exists && !replaces(name, o, have)) {
				continue
			}
			err := m.to.copyFrom(ctx, m.from, o.Key, copiesDir+site+"/"+name)
			if errors.Is(err, errVanished) && !part.manifests {
				continue
			} else if err != nil {
				return nil, err
			}
			copies[name] = o
			m.copied.Add(1)
		}
	}
	return present, nil
}

// replaces never lets a truncated object overwrite its copy. Of a repository's objects, only the ticket is rewritten.
func replaces(name string, o, copied objects.Info) bool {
	if strings.HasSuffix(name, "/ticket") {
		return o.Size > 0 && o.Modified.After(copied.Modified)
	}
	return o.Size > copied.Size
}

// goneRecord has, for each copied object that the hub no longer has, the time of the first archive without it.
type goneRecord struct {
	Gone map[string]time.Time `json:"gone"`
}

func (m *mirror) expire(ctx context.Context, site string, present, copies listing) error {
	var before goneRecord
	if err := m.to.load(ctx, goneDir+site, &before); err != nil && !errors.Is(err, errMalformed) { // only delays deletions
		return err
	}
	after := goneRecord{Gone: map[string]time.Time{}}
	lockedManifest := false
	for _, manifests := range []bool{true, false} { // so that an interruption leaves no manifest without its packs
		for name := range copies {
			if _, kept := present[name]; kept || isManifest(name) != manifests {
				continue
			}
			since, known := before.Gone[name]
			if !known {
				since = m.now
			}
			if since.After(m.oldest) || (lockedManifest && !manifests) {
				after.Gone[name] = since
			} else if err := m.to.Remove(ctx, copiesDir+site+"/"+name); errors.Is(err, objects.ErrLocked) {
				after.Gone[name], lockedManifest = since, lockedManifest || manifests
			} else if err != nil {
				return err
			}
		}
	}
	switch {
	case maps.EqualFunc(before.Gone, after.Gone, time.Time.Equal):
		return nil
	case len(after.Gone) == 0:
		if err := m.to.Remove(ctx, goneDir+site); !errors.Is(err, objects.ErrLocked) {
			return err
		}
	}
	return m.to.save(ctx, goneDir+site, after)
}
