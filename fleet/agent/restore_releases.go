package agent

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/atollhq/atoll/fleet/agent/depot"
	"github.com/atollhq/atoll/fleet/agent/pace"
	"github.com/atollhq/atoll/fleet/agent/records"
	"github.com/atollhq/atoll/fleet/agent/releases"
	"github.com/atollhq/atoll/fleet/agent/transfer"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/link/channel"
	"github.com/atollhq/atoll/fleet/link/content"
	"github.com/atollhq/atoll/internal/retry"
	"github.com/atollhq/atoll/internal/versioned"
)

// A backup holds what the site knows of each app's releases: the one that was healthy, and the one that failed. A restore
// puts that into the new site's trials. The worker then does what the old one would: it runs the healthy release in place
// of a failed one, and can roll back from any other.

// exportReleases returns the trials of a site's apps, with their secrets opened because blank nodes have another key.
func exportReleases(ctx context.Context, kv KV, who Identity) (apps []transfer.AppReleases, err error) {
	keys, err := kv.List(ctx, records.KeyTrial)
	if err != nil {
		return nil, err
	}
	slices.Sort(keys)
	for _, key := range keys {
		t, err := records.ReadTrial(ctx, kv, strings.TrimPrefix(key, records.KeyTrial))
		if errors.Is(err, versioned.ErrNewer) { // the worker reports that
			continue
		} else if err != nil {
			return nil, err
		}
		app := transfer.AppReleases{Name: strings.TrimPrefix(key, records.KeyTrial), Failed: t.Bad, Reason: t.Reason}
		for _, good := range []*wire.App{t.Good, t.Before} {
			if good == nil {
				continue
			}
			release := transfer.Release{App: *good}
			if release.App.Secrets = nil; len(good.Secrets) > 0 {
				if release.Secrets, err = releases.UnsealSecrets(who, *good); err != nil {
					continue // this site could not return to that release either
				}
			}
			app.Healthy = append(app.Healthy, release)
		}
		apps = append(apps, app)
	}
	probations, err := records.Probations(ctx, kv)
	for _, p := range probations {
		if p.RolledBack() && !p.Tentative {
			apps = transfer.WithRollbacks(apps, []wire.RolledBack{{App: p.App, Key: p.Key, Reason: p.Failure}})
		}
	}
	return apps, err
}

// restoreReleases fills the records of the site's own apps, or of a guest's. The notes name the apps that must start at
// a release which had failed.
func (r *recovery) restoreReleases(ctx context.Context, site string, order wire.Order, saved []transfer.AppReleases,
	claims records.Restored,
) (notes []string, err error) {
	apps := transfer.WithRollbacks(saved, order.RolledBack)
	if len(apps) == 0 {
		return nil, nil
	}
	d, who := r.talk.depot, r.cfg.Identity
	if site != own {
		var remove func()
		if d, remove, err = r.openGuestDepot(site); err != nil {
			return nil, err
		}
		defer remove()
		if err := d.Settle(ctx); err != nil {
			return nil, err
		}
		who = hostIdentity{who, site}
	}
	// The assignment tells which apps are gone. A site that gets none must not wait for ever.
	for began := time.Now(); d.Assigned() == nil && time.Since(began) < r.cfg.Pace.Probe && retry.Sleep(ctx, r.cfg.Pace.Leading); {
		continue
	}
	assigned := depot.ByName(d.Assigned())
	for _, app := range apps {
		wanted, isAssigned := assigned[app.Name]
		stoppedTrade := site == own && r.talk.judge != nil && app.StoppedTrade()
		if !isAssigned && d.Assigned() != nil && (!stoppedTrade || app.Failed != "") {
			continue
		}
		if err := r.restoreWork(ctx, d.KV, app, claims); err != nil {
			return nil, fmt.Errorf("record the finished Jobs of app %s: %w", app.Name, err)
		}
		good, err := r.restoreTrial(ctx, d, who, app)
		// A trial cannot say that an app has to be absent, or present against the assignment.
		switch {
		case err != nil, !stoppedTrade:
		case good != nil && !isAssigned && app.Failed == "":
			err = r.talk.judge.Restore(ctx, app.Name, good, nil, app.Reason)
		case good == nil && app.Failed == wanted.Key():
			err = r.talk.judge.Restore(ctx, app.Name, nil, &wanted, app.Reason)
		}
		if err != nil {
			return nil, fmt.Errorf("restore the last healthy release of app %s: %w", app.Name, err)
		}
		if good == nil && !stoppedTrade && app.Failed == wanted.Key() {
			notes = append(notes, fmt.Sprintf("app %s starts at a release that the site had rolled back, because the backup or the hub "+
				"lacks the one before; push a correction, or set spec.pin of the Site to a release that worked", app.Name))
		}
	}
	pace.Poke(r.worker.ReleasesChanged())
	r.talk.activator.Wake()
	return notes, nil
}

// restoreTrial returns the healthy release that the app can return to, or nil. A site that knows one keeps it.
func (r *recovery) restoreTrial(ctx context.Context, d *depot.Depot, who Identity, app transfer.AppReleases) (*wire.App, error) {
	t, err := records.ReadTrial(ctx, d.KV, app.Name)
	if err != nil {
		return nil, err
	}
	if t.Good != nil && !t.Restored {
		return t.Good, nil
	}
	release, ok := app.LastHealthy()
	if !ok {
		return nil, nil
	}
	good := release.App
	d.Protect(good.Bundle)
	hub := content.Client{HTTP: r.talk.http, Base: channel.BaseURL, Store: d.Store}
	if err := hub.Fetch(ctx, good.Bundle, good.Size); errors.Is(err, content.ErrNotFound) {
		return nil, nil
	} else if err != nil {
		return nil, err
	}
	if good.Secrets, err = releases.SealSecrets(who, good.Bundle, release.Secrets); err != nil {
		return nil, err
	}
	t.Restore(good, app.Failed, app.Reason, app.StoppedTrade())
	// The trial goes first: the datastore keeps only the bundles that something names.
	if err := t.Write(ctx, d.KV, app.Name, r.talk.epoch); err != nil {
		return nil, err
	}
	return &good, d.PublishBlob(ctx, good.Bundle)
}

// fallbackBundles lists the restored releases, whose images the hub has to serve although it assigns others.
func fallbackBundles(saved []transfer.AppReleases, order wire.Order) (bundles []wire.Digest) {
	for _, app := range transfer.WithRollbacks(saved, order.RolledBack) {
		if release, ok := app.LastHealthy(); ok {
			bundles = append(bundles, release.App.Bundle)
		}
	}
	return bundles
}
