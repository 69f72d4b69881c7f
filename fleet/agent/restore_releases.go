package agent

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"filippo.io/age"

	"github.com/atollhq/atoll/fleet/agent/internal/transfer"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/channel"
	"github.com/atollhq/atoll/fleet/content"
	"github.com/atollhq/atoll/fleet/internal/activation"
	"github.com/atollhq/atoll/fleet/secrets"
	"github.com/atollhq/atoll/internal/versioned"
)

// A backup holds what the site knows of each app's releases: the one that was healthy, and the one that failed. A restore
// puts that into the new site's trials. The worker then does what the old one would: it runs the healthy release in place
// of a failed one, and can roll back from any other.

// exportReleases returns the trials of a site's apps, with their secrets opened because blank nodes have another key.
func exportReleases(ctx context.Context, kv KV, who Identity) (apps []transfer.AppReleases, err error) {
	keys, err := kv.List(ctx, keyTrial)
	if err != nil {
		return nil, err
	}
	slices.Sort(keys)
	for _, key := range keys {
		t, err := readTrial(ctx, kv, strings.TrimPrefix(key, keyTrial))
		if errors.Is(err, versioned.ErrNewer) { // the worker reports that
			continue
		} else if err != nil {
			return nil, err
		}
		app := transfer.AppReleases{Name: strings.TrimPrefix(key, keyTrial), Failed: t.Bad, Reason: t.Reason}
		for _, good := range []*wire.App{t.Good, t.Before} {
			if good == nil {
				continue
			}
			release := transfer.Release{App: *good}
			if release.App.Secrets = nil; len(good.Secrets) > 0 {
				if release.Secrets, err = unsealSecrets(who, *good); err != nil {
					continue // this site could not return to that release either
				}
			}
			app.Healthy = append(app.Healthy, release)
		}
		apps = append(apps, app)
	}
	return apps, nil
}

// restoreReleases fills the trials of the site's own apps, or of a guest's. The notes name the apps that must start at
// a release which had failed.
func (r *recovery) restoreReleases(ctx context.Context, site string, order wire.Order, saved []transfer.AppReleases) (notes []string, err error) {
	apps := transfer.WithRollbacks(saved, order.RolledBack)
	if len(apps) == 0 {
		return nil, nil
	}
	d, who := r.worker.depot, r.cfg.Identity
	if site != own {
		var remove func()
		if d, remove, err = r.openGuestDepot(site); err != nil {
			return nil, err
		}
		defer remove()
		if err := d.settle(ctx); err != nil {
			return nil, err
		}
		who = hostIdentity{who, site}
	}
	// The assignment tells which apps are gone. A site that gets none must not wait for ever.
	for began := time.Now(); d.assigned() == nil && time.Since(began) < r.cfg.Pace.Probe && sleep(ctx, r.cfg.Pace.Leading); {
		continue
	}
	assigned := byName(d.assigned())
	for _, app := range apps {
		wanted, isAssigned := assigned[app.Name]
		if !isAssigned && d.assigned() != nil {
			continue
		}
		hasGood, err := r.restoreTrial(ctx, d, who, app)
		if err != nil {
			return nil, fmt.Errorf("restore the last healthy release of app %s: %w", app.Name, err)
		}
		if !hasGood && app.Failed == wantKey(wanted) {
			notes = append(notes, fmt.Sprintf("app %s starts at a release that the site had rolled back, because the backup or the hub "+
				"lacks the one before; push a correction, or set spec.pin of the Site to a release that worked", app.Name))
		}
	}
	poke(r.worker.releasesChanged)
	poke(r.talk.activator.wake)
	return notes, nil
}

// restoreTrial reports whether the app has a healthy release to return to. A site that knows one keeps it.
func (r *recovery) restoreTrial(ctx context.Context, d *depot, who Identity, app transfer.AppReleases) (bool, error) {
	t, err := readTrial(ctx, d.kv, app.Name)
	if err != nil || t.Good != nil && !t.Restored {
		return err == nil, err
	}
	release, ok := app.LastHealthy()
	if !ok {
		return false, nil
	}
	good := release.App
	d.protect(good.Bundle)
	hub := content.Client{HTTP: r.talk.http, Base: channel.BaseURL, Store: d.store}
	if err := hub.Fetch(ctx, good.Bundle, good.Size); errors.Is(err, content.ErrNotFound) {
		return false, nil
	} else if err != nil {
		return false, err
	}
	if good.Secrets, err = sealSecrets(who, good.Bundle, release.Secrets); err != nil {
		return false, err
	}
	*t = trial{Good: &good, Bad: app.Failed, Reason: app.Reason, Restored: true, revision: t.revision}
	// The trial goes first: the datastore keeps only the bundles that something names.
	if err := t.write(ctx, d.kv, app.Name, r.worker.epoch); err != nil {
		return false, err
	}
	return true, d.publishBlob(ctx, good.Bundle)
}

func sealSecrets(who Identity, bundle wire.Digest, values []secrets.Value) ([]byte, error) {
	if len(values) == 0 {
		return nil, nil
	}
	id, _ := who.Identity()
	key, err := age.ParseX25519Identity(id.Seal)
	if err != nil {
		return nil, errors.New("the site's key for secrets is damaged")
	}
	return secrets.Seal(secrets.Document{Site: id.Site, Bundle: bundle, Values: values}, key.Recipient().String())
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

// withRestored adds the restored release of each app whose assigned one cannot be staged, and of the apps that wait for
// such an app. Otherwise a restored site would run nothing where the old one ran the release before.
func withRestored(active *wire.Desired, changes []pendingChange, waits map[string]activation.Decision) *wire.Desired {
	stuck := slices.ContainsFunc(changes, func(c pendingChange) bool { return c.progress.Problem != nil })
	var added []wire.App
	for _, c := range changes {
		reason := waits[c.Name].Reason
		if c.restored == nil {
			continue
		}
		if reason == wire.WaitStaging && c.progress.Problem != nil && wantKey(*c.restored) != c.key || reason == wire.WaitDependency && stuck {
			added = append(added, *c.restored)
		}
	}
	if len(added) == 0 {
		return active
	}
	if active != nil {
		added = append(added, active.Apps...)
	}
	return &wire.Desired{Apps: added}
}

// startsRestored reports whether key is the release that a restore has brought, with nothing tried since.
func (t *trial) startsRestored(key string) bool {
	return t.Restored && t.Good != nil && wantKey(*t.Good) == key
}

// serves reports whether some release of an app runs and is healthy, be it the assigned one or not.
func (w *worker) serves(name string) bool {
	st, _ := w.states.of(name)
	w.mu.Lock()
	s := w.apps[name]
	w.mu.Unlock()
	return works(st.State) || st.State == wire.StateRolledBack || st.State == wire.StateWaiting && s != nil && s.goodServes.Load()
}

// copyGood puts on this disk the releases that apps may return to. A restore adds those without a new accepted
// document, which is all that the other servers follow.
func (d *depot) copyGood(ctx context.Context) error {
	if err := d.learnGood(ctx); err != nil {
		return err
	}
	for _, digest := range d.goodOnes() {
		if err := d.copyBlob(ctx, digest); err != nil && !errors.Is(err, content.ErrNotFound) {
			return err
		}
	}
	return nil
}
