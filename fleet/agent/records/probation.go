package records

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/internal/versioned"
)

const (
	keyProbation                     = "probation/"
	probationFormat versioned.Format = 1
)

// Probation records the change of one app at a site that traded before the change. If the trade stops, the judge may
// take that change back. The sealed secrets of all apps would not fit into one value, so each app has its own record.
type Probation struct {
	App string `json:"app"`
	// Before is the release to return to; nil for a new app.
	Before *wire.App `json:"before,omitempty"`
	// Key and Bundle are of the release that was activated; both are empty for a removal.
	Key      string        `json:"key,omitempty"`
	Bundle   wire.Digest   `json:"bundle,omitempty"`
	Progress wire.Progress `json:"progress,omitzero"`
	Since    time.Time     `json:"since"` // when Before stopped being active
	// Group is the same for changes that fail, and are tried again, together.
	Group  string `json:"group"`
	Passed bool   `json:"passed,omitempty"`
	// Failure is set once the change has stopped the trade.
	Failure string `json:"failure,omitempty"`
	// Tentative is set with Failure while the site may still put the change back.
	Tentative bool `json:"tentative,omitempty"`
	// RunsJobs is set with Tentative once the rollback alone has not helped. The cause may then be something that the
	// change's Jobs or hooks did, so the worker runs the Jobs and hooks that a final rollback would run.
	RunsJobs bool `json:"runsJobs,omitempty"`
	// Derived marks a record that the judge has copied from its own state. Version 0.4 does not know the field and
	// drops it when it writes, so a record without the mark comes from that version.
	Derived bool `json:"derived,omitempty"`
}

// KeyOf is App.Key, or "" for an app that is absent.
func KeyOf(a *wire.App) string {
	if a == nil {
		return ""
	}
	return a.Key()
}

// RolledBack reports whether Before runs in place of the change. p may be nil.
func (p *Probation) RolledBack() bool { return p != nil && p.Failure != "" && !p.Progress.Hold }

// ReturnsTo reports whether applying the release with this key is the rollback. The empty key is the app's removal.
func (p *Probation) ReturnsTo(key string) bool { return p.RolledBack() && KeyOf(p.Before) == key }

// Write stores the record, unless a later leader has worked on the app.
func (p *Probation) Write(ctx context.Context, kv KV, epoch uint64) error {
	if err := Fence(ctx, kv, p.App, epoch); err != nil {
		return err
	}
	data, err := probationFormat.Marshal(p)
	if err != nil {
		return err
	}
	if _, err := kv.Put(ctx, keyProbation+p.App, data, -1); err != nil {
		return fmt.Errorf("record the probation of %s: %w", p.App, err)
	}
	return nil
}

// Delete ends the probation, unless a later leader has worked on the app.
func (p *Probation) Delete(ctx context.Context, kv KV, epoch uint64) error {
	if err := Fence(ctx, kv, p.App, epoch); err != nil {
		return err
	}
	return kv.Delete(ctx, keyProbation+p.App)
}

// ReadProbation returns nil if the app has no record. A damaged record counts as none, so that it blocks no fix.
func ReadProbation(ctx context.Context, kv KV, app string) (*Probation, error) {
	data, _, err := kv.Get(ctx, keyProbation+app)
	if err != nil || data == nil {
		return nil, err
	}
	if err := probationFormat.Check("the probation of "+app, data); err != nil {
		return nil, err
	}
	p := &Probation{}
	if wire.Unmarshal(data, p) != nil || p.App != app {
		return nil, nil
	}
	return p, nil
}

// Probations returns the records of all apps.
func Probations(ctx context.Context, kv KV) (all []*Probation, err error) {
	keys, err := kv.List(ctx, keyProbation)
	if err != nil {
		return nil, err
	}
	for _, key := range keys {
		p, err := ReadProbation(ctx, kv, strings.TrimPrefix(key, keyProbation))
		if err != nil {
			return nil, err
		}
		if p != nil {
			all = append(all, p)
		}
	}
	return all, nil
}

// BeforeProbation lists the releases whose bundles and images a search for a bad release may need.
func BeforeProbation(ctx context.Context, kv KV) (apps []wire.App, err error) {
	releases, err := SuspectReleases(ctx, kv)
	if err != nil {
		return nil, err
	}
	all, err := Probations(ctx, kv)
	// Version 0.4 stored no suspect releases. After an upgrade, only its probation records have the earlier ones.
	for _, p := range all {
		if p.Before != nil {
			releases[p.Before.Key()] = p.Before
		}
	}
	for _, key := range slices.Sorted(maps.Keys(releases)) {
		apps = append(apps, *releases[key])
	}
	return apps, err
}
