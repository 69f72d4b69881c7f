package imagestore

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"path"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/opencontainers/go-digest"

	"github.com/atollhq/atoll/fleet/internal/objects"
)

const (
	// Grace is how long content stays after it was last written, resolved or tagged. It covers the time between the
	// first layer of a push and its manifest, and between resolving a tag and storing the release that names it.
	Grace = 6 * time.Hour
	// CacheRetention is how long an upstream's image stays after its tag was last asked for.
	CacheRetention = 7 * 24 * time.Hour

	sweepBatch = 64 // blobs that are removed while pushes wait
)

// leases close the gap between a collection's marking and its removals. Whoever is about to rely on content takes a
// lease first, and checks that the content exists afterwards. A collection removes only while it holds the lock, and
// after it has marked all leases.
type leases struct {
	mu   sync.Mutex
	held map[lease]time.Time
}

type lease struct {
	digest   digest.Digest
	manifest bool // the lease covers the manifest's children too
}

func (l *leases) hold(d digest.Digest, manifest bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.held == nil {
		l.held = map[lease]time.Time{}
	}
	l.held[lease{d, manifest}] = time.Now()
}

func (l *leases) expire(now time.Time) {
	l.mu.Lock()
	defer l.mu.Unlock()
	maps.DeleteFunc(l.held, func(_ lease, since time.Time) bool { return now.Sub(since) >= Grace })
}

// Usage is what a collection found.
type Usage struct {
	Bytes        int64 // of the blobs and derived content that stay
	RemovedBytes int64
	// Missing are images that releases name and the store lacks, as after a restore without images.
	Missing []digest.Digest
}

// Usage returns the result of the last collection, or nil.
func (s *Store) Usage() *Usage { return s.usage.Load() }

// marks is the set of content in use.
type marks struct {
	store     *Store
	used      map[digest.Digest]bool
	visited   map[digest.Digest]bool            // manifests whose children are marked
	referrers map[digest.Digest][]digest.Digest // by subject, with which they stay
}

func newMarks(s *Store) *marks {
	return &marks{s, map[digest.Digest]bool{}, map[digest.Digest]bool{}, map[digest.Digest][]digest.Digest{}}
}

// add marks manifests with all that they need. A manifest that cannot be read is an error, because its layers are
// unknown. One that is absent is not: of an upstream's index, only the platforms that somebody asked for are stored.
func (m *marks) add(ctx context.Context, manifests ...digest.Digest) error {
	for queue := slices.Clone(manifests); len(queue) > 0; queue = queue[1:] {
		d := queue[0]
		if m.visited[d] || d.Validate() != nil {
			continue
		}
		m.used[d] = true
		manifest, err := m.store.storedManifest(ctx, d)
		if errors.Is(err, fs.ErrNotExist) || errors.Is(err, ErrInvalid) || errors.Is(err, ErrTooLarge) {
			continue
		}
		if err != nil {
			return err
		}
		m.visited[d] = true
		queue = append(queue, m.referrers[d]...)
		for _, child := range manifest.Children() {
			m.used[child.Digest] = true
			if IsManifest(child.MediaType) {
				queue = append(queue, child.Digest)
			}
		}
	}
	return nil
}

// addRoots marks what releases name, and returns those of their manifests that the store lacks.
func (m *marks) addRoots(ctx context.Context) (lacking []digest.Digest, err error) {
	if m.store.cfg.Roots == nil {
		return nil, nil
	}
	roots, err := m.store.cfg.Roots(ctx)
	if err != nil {
		return nil, fmt.Errorf("list the images that releases name: %w", err)
	}
	if err := m.add(ctx, roots...); err != nil {
		return nil, err
	}
	lacking = slices.DeleteFunc(slices.Clone(roots), func(d digest.Digest) bool { return m.visited[d] })
	slices.Sort(lacking)
	return slices.Compact(lacking), nil
}

// addRepositories marks tagged and recent manifests. It returns the keys that go if their manifest is not marked.
func (m *marks) addRepositories(ctx context.Context, now time.Time) (keys []string, err error) {
	var roots []digest.Digest
	err = m.store.backend.Walk(ctx, repositoriesDir, func(o objects.Info) error {
		switch elements := strings.Split(o.Key, "/"); {
		case len(elements) == 4 && elements[2] == "tags":
			d, err := m.store.readTag(ctx, o.Key)
			roots = append(roots, d)
			return ignoreMissing(err)
		case len(elements) == 5 && elements[2] == "manifests":
			keys = append(keys, o.Key)
			if now.Sub(o.Modified) < Grace {
				roots = append(roots, lastDigest(o.Key))
			}
		case len(elements) == 7 && elements[2] == "referrers":
			keys = append(keys, o.Key)
			subject := lastDigest(path.Dir(path.Dir(o.Key)))
			m.referrers[subject] = append(m.referrers[subject], lastDigest(o.Key))
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	return keys, m.add(ctx, roots...)
}

// addCache marks the upstream tags that were asked for lately, and forgets the others.
func (m *marks) addCache(ctx context.Context, now time.Time) error {
	s, retention := m.store, CacheRetention
	if free, reserve, err := diskSpace(s.cfg.Dir); err == nil && s.cfg.Backend == nil && free < 2*reserve {
		retention = Grace
	}
	return s.backend.Walk(ctx, cacheDir, func(o objects.Info) error {
		if now.Sub(o.Modified) >= retention {
			return s.backend.Remove(ctx, o.Key)
		}
		d, err := s.read(ctx, o.Key)
		if err != nil {
			return ignoreMissing(err)
		}
		return m.add(ctx, digest.Digest(d))
	})
}

// sweep runs remove when all leases are marked, and while no new one can be taken.
func (m *marks) sweep(ctx context.Context, remove func() error) error {
	leases := &m.store.leases
	leases.mu.Lock()
	defer leases.mu.Unlock()
	for l := range leases.held {
		m.used[l.digest] = true
		if l.manifest {
			if err := m.add(ctx, l.digest); err != nil {
				return err
			}
		}
	}
	return remove()
}

// Collect removes the content that no release, tag or recent push needs as of now. It may be cut off at any point.
func (s *Store) Collect(ctx context.Context, now time.Time) (Usage, error) {
	if err := s.Check(ctx); err != nil {
		return Usage{}, err
	}
	s.leases.expire(now) // before the roots are read: a release that relied on an expired lease is among them
	m := newMarks(s)
	keys, err := m.addRepositories(ctx, now)
	if err != nil {
		return Usage{}, err
	}
	var usage Usage
	if usage.Missing, err = m.addRoots(ctx); err != nil {
		return Usage{}, err
	}
	if err := m.addCache(ctx, now); err != nil {
		return Usage{}, err
	}
	// All of these go in one step and before any blob, so that an image that can still be resolved is whole.
	err = m.sweep(ctx, func() error {
		for _, key := range keys {
			if !m.used[lastDigest(key)] {
				if err := s.backend.Remove(ctx, key); err != nil {
					return err
				}
			}
		}
		return nil
	})
	if err == nil {
		err = m.sweepContent(ctx, blobsDir, now, &usage, lastDigest)
	}
	if err == nil {
		err = m.sweepContent(ctx, derivedDir, now, &usage, func(key string) digest.Digest { return lastDigest(path.Dir(key)) })
	}
	if err != nil {
		return Usage{}, err
	}
	s.usage.Store(&usage)
	return usage, nil
}

// sweepContent removes the old objects in a directory whose owner is not marked.
func (m *marks) sweepContent(ctx context.Context, dir string, now time.Time, usage *Usage, owner func(key string) digest.Digest) error {
	var unused []objects.Info
	err := m.store.backend.Walk(ctx, dir, func(o objects.Info) error {
		usage.Bytes += o.Size
		if d := owner(o.Key); d.Validate() == nil && !m.used[d] && now.Sub(o.Modified) >= Grace {
			unused = append(unused, o)
		}
		return nil
	})
	if err != nil {
		return err
	}
	for batch := range slices.Chunk(unused, sweepBatch) {
		err := m.sweep(ctx, func() error {
			for _, o := range batch {
				if m.used[owner(o.Key)] {
					continue
				}
				if err := m.store.backend.Remove(ctx, o.Key); err != nil {
					return err
				}
				usage.Bytes -= o.Size
				usage.RemovedBytes += o.Size
			}
			return nil
		})
		if err != nil {
			return err
		}
	}
	return nil
}
