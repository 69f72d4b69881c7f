package main

import (
	"context"
	"fmt"
	"maps"
	"net/http"
	"os"
	"slices"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/atollhq/atoll/tests/bench/gauge"
)

const (
	apps = 30

	rest   = 3 * time.Second  // after a delivery, so that the next one has the cores to itself
	settle = 11 * time.Second // more before the bytes are read: atoll's site tells the hub of an app's health, which is part of the price
)

// bench is one run.
type bench struct {
	options     options
	atoll, flux *subject
	plain       *site // gets the apps by kubectl: what a box needs without any delivery

	plainMemory memory
	conditions  gauge.Conditions
}

func (b *bench) subjects() []*subject { return []*subject{b.atoll, b.flux} }

// subject is one of the two ways to deliver, with its figures.
type subject struct {
	name   string
	site   *site
	repo   repo
	pushed func(context.Context, *site) error // is called after a push, if not nil

	seconds, bytes []float64 // of each round: all apps first, then the bumps
	idleBytes      float64
	memory         memory
}

func (b *bench) measure(ctx context.Context) error {
	if err := b.warmUp(ctx); err != nil {
		return err
	}
	if err := b.round(ctx, allApps()); err != nil {
		return err
	}
	for i := range b.options.bumps {
		if err := b.round(ctx, bump(i)); err != nil {
			return err
		}
	}
	b.conditions = gauge.Now()
	return b.idle(ctx)
}

// warmUp ends with both subjects at work and their counters at zero.
func (b *bench) warmUp(ctx context.Context) error {
	objects := strings.Join(slices.Sorted(maps.Values(allApps().apps)), "---\n")
	if err := b.plain.kubectl(ctx, objects, "apply", "--server-side", "-f", "-"); err != nil {
		return err
	}
	err := b.round(ctx, greeting())
	for _, s := range b.subjects() {
		s.seconds, s.bytes = nil, nil
	}
	return err
}

// round delivers a change by one subject after the other.
func (b *bench) round(ctx context.Context, c change) error {
	for _, s := range b.subjects() {
		took, err := s.deliver(ctx, c)
		if err != nil {
			return fmt.Errorf("deliver by %s: %w", s.name, err)
		}
		s.seconds = append(s.seconds, took.Seconds())
		pause(ctx, rest)
	}
	pause(ctx, settle)
	for _, s := range b.subjects() {
		count, err := s.site.takeBytes(ctx)
		if err != nil {
			return err
		}
		s.bytes = append(s.bytes, count)
		fmt.Fprintf(os.Stderr, "%s: %.2f s, %.0f bytes\n", s.name, s.seconds[len(s.seconds)-1], count)
	}
	return nil
}

// deliver returns the time from the start of git push until the site's API has shown the whole change.
func (s *subject) deliver(ctx context.Context, c change) (time.Duration, error) {
	ctx, cancel := context.WithTimeout(ctx, 3*time.Minute)
	defer cancel()
	if err := s.repo.commit(ctx, c); err != nil {
		return 0, err
	}
	var watches errgroup.Group
	for _, k := range c.kinds {
		watch, err := s.site.request(ctx, http.MethodGet, string(k)+"?watch=true&resourceVersion=0", "")
		if err != nil {
			return 0, err
		}
		defer watch.Close()
		watches.Go(func() error { return awaitChange(watch, c) })
	}
	began := time.Now()
	if err := s.repo.push(ctx); err != nil {
		return 0, err
	}
	if s.pushed != nil {
		if err := s.pushed(ctx, s.site); err != nil {
			return 0, err
		}
	}
	err := watches.Wait()
	return time.Since(began), err
}

func (b *bench) idleTime() time.Duration { return time.Duration(b.options.polls) * fluxPoll }

// idle counts bytes while nobody pushes, and then reads the memory.
func (b *bench) idle(ctx context.Context) (err error) {
	pause(ctx, b.idleTime())
	for _, s := range b.subjects() {
		if s.idleBytes, err = s.site.takeBytes(ctx); err != nil {
			return err
		}
		if s.memory, err = s.site.memory(); err != nil {
			return err
		}
	}
	b.plainMemory, err = b.plain.memory()
	return err
}

// pause ends early with ctx, on which the next step then fails.
func pause(ctx context.Context, d time.Duration) {
	select {
	case <-ctx.Done():
	case <-time.After(d):
	}
}
