package ui

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/watch"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/hub/dashboard"
	"github.com/atollhq/atoll/fleet/hub/objects"
	"github.com/atollhq/atoll/fleet/hub/release/catalog"
	"github.com/atollhq/atoll/fleet/hub/sites"
	"github.com/atollhq/atoll/internal/retry"
)

const (
	// newestShown is how many of the newest releases the board lists, whether or not they have a rollout.
	newestShown = 30
	// reselectEvery catches what causes no event, such as a site that has finished moving to another release.
	reselectEvery = time.Minute
	lookupTimeout = 20 * time.Second
)

// shownReleases holds the releases that the pages can name, whose number does not grow with the hub's age: the newest,
// those of rollouts and sites, and those that introduced a version in one of these.
type shownReleases struct {
	sites   *sites.Store
	objects *objects.Client
	stale   atomic.Bool

	mu     sync.Mutex
	byName map[string]dashboard.Release

	// Only reselect uses these. The answers change only when a release is deleted, which at worst leaves a gap.
	origins map[string]map[string]bool
	before  map[string]string
}

func (s *shownReleases) index() catalog.Index { return catalog.Index{Sites: s.sites} }

func (s *shownReleases) all() []dashboard.Release {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Collect(maps.Values(s.byName))
}

// reselect reads the releases that have come into view, drops the others, and reports whether there were any.
func (s *shownReleases) reselect(ctx context.Context, rollouts map[string]*api.Rollout) (changed bool, err error) {
	s.mu.Lock() // throughout, so that a deletion cannot be overwritten by an earlier read
	defer s.mu.Unlock()
	wanted, err := s.wanted(ctx, rollouts)
	if err != nil {
		return false, err
	}
	had := len(s.byName)
	maps.DeleteFunc(s.byName, func(name string, _ dashboard.Release) bool { return !wanted[name] })
	changed = len(s.byName) != had
	for name := range wanted {
		if _, known := s.byName[name]; known {
			continue
		}
		switch rel, err := s.objects.Release(ctx, name); {
		case err == nil:
			s.byName[name], changed = releaseView(rel), true
		case !errors.Is(err, sites.ErrNotFound):
			return changed, err
		}
	}
	return changed, nil
}

func (s *shownReleases) wanted(ctx context.Context, rollouts map[string]*api.Rollout) (map[string]bool, error) {
	newest, err := s.index().Before(ctx, "", newestShown)
	if err != nil {
		return nil, err
	}
	named := map[string]bool{}
	for _, name := range newest {
		named[name] = true
	}
	for _, r := range rollouts {
		named[r.Spec.Release], named[r.Spec.Undo], named[r.Status.DefaultUndo()] = true, true, true
	}
	all, _ := s.sites.AllRemembered()
	for _, site := range all {
		named[site.Status.Desired], named[site.Status.Current] = true, true
	}
	maps.DeleteFunc(named, func(name string, _ bool) bool { return !isReleaseName(name) }) // sites report any text
	wanted, origins, before := maps.Clone(named), map[string]map[string]bool{}, map[string]string{}
	for name := range named {
		if origins[name] = s.origins[name]; origins[name] == nil {
			if origins[name], err = s.index().Origins(ctx, name); err != nil {
				return nil, err
			}
		}
		for origin := range origins[name] {
			before[origin] = s.before[origin]
		}
	}
	// Without its predecessor, a release that brings a version back would seem to continue an earlier one.
	for origin := range before {
		if before[origin] == "" {
			if before[origin], err = s.predecessor(ctx, origin); err != nil {
				return nil, err
			}
		}
		wanted[origin], wanted[before[origin]] = true, true
	}
	delete(wanted, "")
	s.origins, s.before = origins, before
	return wanted, nil
}

func (s *shownReleases) predecessor(ctx context.Context, release string) (string, error) {
	names, err := s.index().Before(ctx, release, 1)
	if len(names) == 0 {
		return "", err
	}
	return names[0], nil
}

// follow marks the selection as stale whenever a release changes, until ctx ends. An informer would list them all.
func (s *shownReleases) follow(ctx context.Context, deleted func()) {
	for again := false; ctx.Err() == nil; again = true {
		releases := s.objects.Resource(objects.Releases)
		var events watch.Interface
		page, err := releases.List(ctx, metav1.ListOptions{Limit: 1})
		if err == nil {
			events, err = releases.Watch(ctx, metav1.ListOptions{ResourceVersion: page.GetResourceVersion()})
		}
		if err == nil {
			if again {
				s.forget(func(string) bool { return true }) // a deletion may have been missed
			}
			s.stale.Store(true)
			for e := range events.ResultChan() {
				if o, ok := e.Object.(metav1.Object); ok && e.Type == watch.Deleted {
					s.forget(func(name string) bool { return name == o.GetName() })
					deleted()
				}
				s.stale.Store(true)
			}
			events.Stop()
		}
		retry.Sleep(ctx, 5*time.Second)
	}
}

func (s *shownReleases) forget(which func(name string) bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	maps.DeleteFunc(s.byName, func(name string, _ dashboard.Release) bool { return which(name) })
}

// withPredecessor reads any release, and the one before it from the same source. Errors: sites.ErrNotFound.
func (s *shownReleases) withPredecessor(ctx context.Context, name string) (rel, before *api.Release, err error) {
	if !isReleaseName(name) {
		return nil, nil, sites.ErrNotFound
	}
	if rel, err = s.objects.Release(ctx, name); err != nil {
		return nil, nil, err
	}
	for {
		if name, err = s.predecessor(ctx, name); name == "" {
			return rel, nil, err
		}
		switch before, err = s.objects.Release(ctx, name); {
		case err == nil && before.Spec.Source == rel.Spec.Source:
			return rel, before, nil
		case err != nil && !errors.Is(err, sites.ErrNotFound):
			return nil, nil, err
		}
	}
}
