package release

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/hubapi"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/hub/release/catalog"
	"github.com/atollhq/atoll/fleet/hub/release/residency"
	"github.com/atollhq/atoll/fleet/hub/rollout/assignment"
	"github.com/atollhq/atoll/fleet/hub/sites"
)

// CommitOf returns a release's commit, or "".
func (p *Publisher) CommitOf(release string) string { return p.cfg.Catalog.Get(release).Commit }

// ReleaseOf returns the newest release of a commit, or "".
func (p *Publisher) ReleaseOf(commit string) string {
	for _, entry := range p.cfg.Catalog.Recent(math.MaxInt) {
		if entry.Commit == commit {
			return entry.Name
		}
	}
	return ""
}

// WouldAssign renders what AssignAsNew would give a site, which need not exist. Errors: sites.ErrNotFound, if no release
// is approved.
func (p *Publisher) WouldAssign(ctx context.Context, site *api.Site) (apps []wire.App, bundles map[wire.Digest][]byte, err error) {
	assigned := p.cfg.Controller.Ledger().Approved()
	if p.cfg.Catalog.Has(site.Spec.Pin) {
		assigned = assignment.Assignment{Release: site.Spec.Pin}
	}
	if !p.cfg.Catalog.Has(assigned.Release) {
		return nil, nil, sites.ErrNotFound
	}
	rules, err := residency.Read(ctx, p.cfg.Sites)
	if err != nil {
		return nil, nil, err
	}
	bundles = map[wire.Digest][]byte{}
	for _, release := range slices.Compact(slices.Sorted(slices.Values(assigned.Releases()))) {
		if !p.cfg.Catalog.Has(release) {
			continue
		}
		rendered, err := p.cfg.Catalog.PreviewFor(ctx, p.cfg.Catalog.Get(release), hubapi.TargetOf(site))
		if err == nil {
			err = catalog.MissingApps(rendered)
		}
		if err != nil {
			return nil, nil, fmt.Errorf("render %s: %w", release, err)
		}
		for _, a := range rendered.Sites[site.Name] {
			if assigned.ReleaseOf(a.App) == release && rules.Permits(a.App, site.Labels) {
				apps = append(apps, wire.App{Name: a.App, Bundle: a.Digest, Size: a.Size, Variables: a.Variables, Unfit: wire.OneLine(a.Unfit)})
				bundles[a.Digest] = rendered.Bundles[a.Digest]
			}
		}
	}
	return apps, bundles, nil
}

// AssignAsNew gives a site that moves here its pin or the approved releases. What the site was assigned while it was
// only declared or expected may be long out of date.
func (p *Publisher) AssignAsNew(ctx context.Context, site string) error {
	tx := p.cfg.Desired.Lock()
	defer tx.Unlock()
	ledger, only := p.cfg.Controller.Ledger(), map[string]bool{site: true}
	if err := tx.Reassign(ctx, only, ledger); err != nil { // drops what was rendered for earlier labels and variables
		return err
	}
	assignments := map[string]assignment.Assignment{}
	err := p.cfg.Sites.VisitSeats(ctx, only, func(s *sites.Seat) {
		fresh := *s
		fresh.Release, fresh.Apart, fresh.Suspend = "", nil, false
		if a, ok := ledger.Reassign(&fresh, p.cfg.Catalog.Has(s.Pin), ledger.Approved(), time.Now()); ok {
			assignments[site] = a
		}
	})
	if err != nil {
		return err
	}
	return tx.Assign(ctx, assignments)
}

// createDeclared creates a declared site, unless the site has moved to another hub.
func (p *Publisher) createDeclared(ctx context.Context, site *api.Site) error {
	_, err := p.cfg.Sites.Object(ctx, sites.KindMoved, site.Name)
	if errors.Is(err, sites.ErrNotFound) {
		_, err = p.cfg.Sites.Create(ctx, site)
	}
	return err
}
