package rolling

import (
	"cmp"
	"context"
	"reflect"
	"slices"
	"sync"
	"time"

	"github.com/atollhq/atoll/internal/contract/imagesource"
	"github.com/atollhq/atoll/internal/contract/staging"
	"github.com/atollhq/atoll/internal/loop"
	"github.com/atollhq/atoll/internal/retry"
)

// Stager adds the binaries of waiting ClusterVersions to what images stages. An upgrade then spends none of its window
// or deadline on the download.
func (c *Controller) Stager(images staging.Stager) staging.Stager {
	return &stager{images: images, c: c, wake: make(chan struct{}, 1), interrupt: func() {}}
}

type stager struct {
	images staging.Stager
	c      *Controller
	wake   chan struct{}

	mu        sync.Mutex
	sets      []staging.Set // those with binaries; nil before the term's first Want
	progress  map[staging.Binary]staging.Progress
	interrupt func() // ends the reconcile of earlier sets
}

// Want implements staging.Stager.
func (s *stager) Want(all []staging.Set) {
	defer s.images.Want(all) // last, because a set without images is complete from then on
	sets := []staging.Set{}
	for _, set := range all {
		if set.Images = nil; len(set.Binaries) > 0 && set.Role != staging.LastGood { // nodes keep their previous binary
			sets = append(sets, set)
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if reflect.DeepEqual(sets, s.sets) {
		return
	}
	s.sets, s.progress = sets, map[staging.Binary]staging.Progress{}
	s.interrupt()
	loop.Wake(s.wake)
}

// Progress implements staging.Stager.
func (s *stager) Progress(app, bundle string) staging.Progress {
	total := s.images.Progress(app, bundle)
	s.mu.Lock()
	defer s.mu.Unlock()
	i := slices.IndexFunc(s.sets, func(set staging.Set) bool { return set.App == app && set.Bundle == bundle })
	if i < 0 || s.sets[i].Role != staging.Staging {
		return total
	}
	for _, b := range s.sets[i].Binaries {
		p := s.progress[b]
		if p.TotalBytes > 0 {
			total.TotalBytes += p.TotalBytes
			total.DoneBytes += cmp.Or(s.c.Downloads.size(b.SHA256+partSuffix), s.c.Downloads.size(b.SHA256))
		}
		total.Paused = total.Paused || p.Paused
		if total.Complete = total.Complete && p.Complete; total.Problem == nil {
			total.Problem, total.Permanent = p.Problem, p.Permanent
		}
	}
	return total
}

// Run implements staging.Stager.
func (s *stager) Run(ctx context.Context, source imagesource.Source, changed func()) {
	var wg sync.WaitGroup
	wg.Go(func() { s.images.Run(ctx, source, changed) })
	var again <-chan time.Time
	backoff := retry.Backoff{First: poll, Max: tryAgain}
	for ctx.Err() == nil {
		select {
		case <-s.wake:
			backoff.Reset()
		case <-again:
		case <-ctx.Done():
			continue
		}
		if s.reconcile(ctx, changed) {
			again = time.After(backoff.Next())
		}
	}
	wg.Wait()
	s.mu.Lock()
	defer s.mu.Unlock()
	s.sets = nil
}

// reconcile reports whether a binary waits. Servers may then return or join, and need it too.
func (s *stager) reconcile(ctx context.Context, changed func()) (waits bool) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	s.mu.Lock()
	sets, progress := s.sets, s.progress
	s.interrupt = cancel
	s.mu.Unlock()
	if sets == nil {
		return false
	}
	note := func(b staging.Binary, p staging.Progress) {
		s.mu.Lock()
		progress[b] = p // after another Want nobody reads this map
		s.mu.Unlock()
		changed()
	}
	var keep []string
	var here []staging.Binary
	for _, set := range sets {
		for _, b := range set.Binaries {
			keep, waits = append(keep, b.SHA256), waits || set.Role == staging.Staging
			// Only this goroutine writes to progress. A wrong checksum is not worth another download every minute.
			if p := progress[b]; set.Role != staging.Staging || p.Complete || p.Permanent {
				continue
			}
			if s.c.stageBinary(ctx, b, set.Paused, func(p staging.Progress) { note(b, p) }) {
				here = append(here, b)
			}
		}
	}
	// A server without a copy holds nothing up: it gets the binary in its turn, and downloads it only if it leads.
	if err := s.c.shareDownloads(ctx, keep); err != nil {
		s.c.Log.Debug("not every server has the staged binaries", "err", err)
	}
	for _, b := range here {
		note(b, staging.Progress{Complete: true, TotalBytes: progress[b].TotalBytes})
	}
	return waits
}
