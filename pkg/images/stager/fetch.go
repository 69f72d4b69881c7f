package stager

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/atollhq/atoll/internal/contract/imagesource"
	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/internal/retry"
	"github.com/atollhq/atoll/pkg/images/peer"
	"github.com/atollhq/atoll/pkg/images/store"
)

// Pauses between attempts at a fetch. A registry that has said no is asked less often.
const retryFirst, retryMost, retryRefused = 2 * time.Second, 30 * time.Second, 10 * time.Minute

// startFetches starts an attempt for each image that has to come from outside, and ends those that nobody wants.
func (s *Stager) startFetches(ctx context.Context, source imagesource.Source, fetching *sync.WaitGroup) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for key, f := range s.view.fetches {
		switch o := s.plan.origins[key]; {
		case o != nil:
			if o.renews(f.origin) {
				f.err, f.failures, f.refusals, f.notBefore = nil, 0, 0, time.Time{}
			}
			f.origin = o
		case f.cancel != nil:
			f.cancel()
		default:
			delete(s.view.fetches, key)
		}
	}
	for key, o := range s.plan.origins {
		lacking := s.view.lacking(key, o)
		if len(lacking) == 0 || s.paused(o) {
			continue
		}
		if s.view.fetches[key] == nil {
			s.view.fetches[key] = &fetch{origin: o}
		}
		f := s.view.fetches[key]
		if f.cancel != nil || time.Now().Before(f.notBefore) {
			continue
		}
		// The first attempts of all images go to one node, where containerd fetches a shared layer once. Later ones
		// take turns, since a node may have lost its own way out of the site.
		puller := lacking[f.failures%len(lacking)]
		// A release is useless until it fits on all nodes, but one full disk must not keep a running app's image from
		// the rest.
		mustFit := slices.DeleteFunc(slices.Clone(o.nodes), func(node string) bool {
			r := s.view.reports[node]
			return node != s.cfg.Self && (o.needed || r.states == nil || r.err != nil)
		})
		attempt, cancel := context.WithCancel(ctx)
		f.cancel = cancel
		fetching.Go(func() {
			defer cancel()
			var err error
			switch {
			case o.hub:
				err = s.fromHub(attempt, source, key, mustFit, s.meter(f))
				if attempt.Err() != nil && ctx.Err() == nil && !s.planned(key) {
					s.abandon(ctx, key)
				}
			case o.pull:
				err = s.fromRegistry(attempt, key, o, puller, s.meter(f))
			default:
				err = remedy.Wrap(errors.New("no node has it, and its imagePullPolicy is Never"),
					"copy an archive of the image into agent/images in the data directory of any node")
			}
			s.ended(attempt, key, f, err)
		})
	}
}

// planned reports whether an image is still wanted, as a paused one is.
func (s *Stager) planned(key store.Key) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.plan.origins[key] != nil
}

// meter returns the function to which one attempt reports its bytes.
func (s *Stager) meter(f *fetch) func(done, total int64) {
	var resumedAt int64
	return func(done, total int64) {
		s.mu.Lock()
		defer s.mu.Unlock()
		// An attempt that has got nowhere yet must not look like a step back, nor like the end of the last one's
		// problem.
		if done > 0 || (f.doneBytes == 0 && total > 0) {
			f.doneBytes, f.totalBytes = done, total
		}
		if resumedAt == 0 {
			resumedAt = done
		} else if done > resumedAt {
			f.err = nil
		}
	}
}

func (s *Stager) fromRegistry(ctx context.Context, key store.Key, o *origin, node string, progress func(done, total int64)) error {
	credentials, err := s.cfg.Credentials(string(key.Name), o.secrets)
	if err != nil {
		return remedy.Wrap(fmt.Errorf("read the pull secrets: %w", err), "correct the Secrets that imagePullSecrets names")
	}
	if err := s.cfg.Worker(node).Pull(ctx, peer.Pull{Name: key.Name, Credentials: credentials}, progress); err != nil {
		return fmt.Errorf("pull on node %s: %w", node, err)
	}
	return nil
}

// ended records the outcome of an attempt.
func (s *Stager) ended(attempt context.Context, key store.Key, f *fetch, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	defer s.Wake()
	if f.cancel = nil; attempt.Err() != nil {
		return
	}
	if err != nil && f.failures == 0 {
		s.cfg.Log.Warn("image not fetched", "image", key.Name, "err", err)
	}
	f.err = err
	if err == nil {
		f.doneBytes, f.failures, f.refusals, f.notBefore = f.totalBytes, 0, 0, time.Now().Add(retryFirst)
		return
	}
	if f.refusals++; !errors.Is(err, store.ErrRefused) {
		f.refusals = 0
	}
	most := retryMost
	if f.permanent() {
		most = retryRefused
	}
	f.notBefore = time.Now().Add(retry.Delay(retryFirst, most, f.failures))
	f.failures++
}
