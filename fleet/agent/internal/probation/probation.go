// Package probation judges a release by the site's verdict: a site that traded before a change, and cannot trade
// afterwards, returns to what it ran before, whichever app changed.
//
// The activator records each change here before it activates the change, and makes active what Assess returns. So a
// rollback is the activation of earlier releases, which covers new and removed apps too, and needs no hub. The records
// are in the datastore. All clocks start anew with each leader, since a new term means that a node has restarted.
package probation

import (
	"context"
	"crypto/rand"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/atollhq/atoll/fleet/agent/internal/records"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/internal/blame"
)

// Config is what a Judge needs.
type Config struct {
	KV    records.KV
	Epoch uint64
	Times blame.Times // until the first Observation
	Phase func(app string, removal bool) Phase
	Log   *slog.Logger
	// Failed is called with the changes that have stopped the trade, before they are rolled back. It may be nil.
	Failed func(ctx context.Context, changes []records.Probation)
}

// Judge keeps the changes on probation during one leader's term.
type Judge struct {
	cfg Config

	mu      sync.Mutex
	site    timeline
	changes map[string]*change // by app; nil until loaded
	partial bool               // other changes were left waiting by the last activation
}

type change struct {
	records.Probation
	startedAt time.Time // zero unless Started
}

// New returns a judge that has seen no verdict.
func New(cfg Config) *Judge { return &Judge{cfg: cfg, site: newTimeline(cfg.Times, time.Now())} }

// Observe takes the site's state, and reports whether Assess has something to decide.
func (j *Judge) Observe(o Observation) bool {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.site.observe(o, time.Now())
	return len(j.current()) > 0
}

// MayReopen reports whether a release should wait a little, as after a boot. A release that is activated while the
// site does not trade counts as a fix, and is never rolled back for the verdict.
func (j *Judge) MayReopen() bool {
	j.mu.Lock()
	defer j.mu.Unlock()
	return len(j.current()) == 0 && j.site.mayReopen(time.Now())
}

// Begin puts changes on probation before they are activated. partial means that more of their release follows.
func (j *Judge) Begin(ctx context.Context, changes []records.Probation, partial bool) error {
	j.mu.Lock()
	defer j.mu.Unlock()
	planned := slices.ContainsFunc(changes, func(c records.Probation) bool { return c.Progress.IgnoreVerdict })
	trades := j.site.last.Trade.State.Trades()
	if err := j.load(ctx); err != nil {
		return err
	}
	// A release that has passed is what the next release returns to.
	if err := j.drop(ctx, j.current(), func(c *change) bool { return planned || c.Passed && trades && !j.partial }); err != nil {
		return err
	}
	group := rand.Text()
	if current := j.current(); len(current) > 0 {
		group = current[0].Group
	} else if planned || !trades {
		return nil
	}
	j.partial, j.site.closed = partial, 0
	for _, p := range changes {
		p.Group, p.Since = group, time.Now().UTC().Truncate(time.Second)
		if earlier := j.changes[p.App]; earlier != nil && earlier.Failure == "" && (!earlier.Passed || !trades) {
			p.Before, p.Since = earlier.Before, earlier.Since
			p.Progress.Hold = p.Progress.Hold || earlier.Progress.Hold
		}
		if err := j.store(ctx, &change{Probation: p}); err != nil {
			return err
		}
	}
	return nil
}

// Retry ends each failure for which the hub has sent a correction: a change of any app that was part of the failure.
// The site cannot tell which app was at fault, so the others are tried again too, unless the hub has withdrawn them.
// A change of an unrelated app is no correction, or every push would close the shop once more.
func (j *Judge) Retry(ctx context.Context, corrected func(app, failedKey string) bool) error {
	j.mu.Lock()
	defer j.mu.Unlock()
	if err := j.load(ctx); err != nil {
		return err
	}
	apps, groups := map[string]bool{}, map[string]bool{}
	for _, c := range j.changes {
		if c.Failure != "" && corrected(c.App, c.Key) {
			apps[c.App] = true
			groups[c.Group] = groups[c.Group] || !j.cleared(c)
		}
	}
	return j.drop(ctx, slices.Collect(maps.Values(j.changes)), func(c *change) bool { return apps[c.App] || groups[c.Group] })
}

// cleared reports whether the site trades again although it has kept a failed change. The app is then reported as
// healthy, so the hub would not expect a change of that app to start another attempt.
func (j *Judge) cleared(c *change) bool { return c.Failure != "" && !c.RolledBack() && j.site.open() }

// Rejects reports whether a release of an app, or with the empty key its removal, has been rolled back.
func (j *Judge) Rejects(app, key string) bool {
	j.mu.Lock()
	defer j.mu.Unlock()
	c := j.changes[app]
	return c != nil && c.RolledBack() && c.Key == key
}

// Restore records that the site of a backup had rolled back a change from before to after. Either may be nil.
func (j *Judge) Restore(ctx context.Context, app string, before, after *wire.App, failure string) error {
	j.mu.Lock()
	defer j.mu.Unlock()
	if err := j.load(ctx); err != nil {
		return err
	}
	p := records.Probation{App: app, Before: before, Group: "restored", Failure: failure}
	if p.Since = time.Now().UTC().Truncate(time.Second); after != nil {
		p.Key, p.Bundle = after.Key(), after.Bundle
	}
	return j.store(ctx, &change{Probation: p})
}

// current lists the changes that an outage would fail. They have one Group.
func (j *Judge) current() []*change {
	return slices.DeleteFunc(slices.Collect(maps.Values(j.changes)), func(c *change) bool { return c.Failure != "" })
}

func (j *Judge) load(ctx context.Context) error {
	if j.changes != nil {
		return nil
	}
	all, err := records.Probations(ctx, j.cfg.KV)
	if err != nil {
		return err
	}
	j.changes = map[string]*change{}
	for _, p := range all {
		j.changes[p.App] = &change{Probation: *p}
	}
	return nil
}

func (j *Judge) store(ctx context.Context, c *change) error {
	if err := c.Write(ctx, j.cfg.KV, j.cfg.Epoch); err != nil {
		j.changes = nil // the write may have arrived all the same
		return err
	}
	j.changes[c.App] = c
	return nil
}

func (j *Judge) drop(ctx context.Context, among []*change, ends func(*change) bool) error {
	for _, c := range among {
		if !ends(c) {
			continue
		}
		if err := c.Delete(ctx, j.cfg.KV, j.cfg.Epoch); err != nil {
			j.changes = nil
			return err
		}
		delete(j.changes, c.App)
	}
	return nil
}
