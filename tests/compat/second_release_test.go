package compat_test

import (
	"bytes"
	"path/filepath"
	"slices"
	"testing"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/hub/backup"
	"github.com/atollhq/atoll/fleet/hub/sites"
	"github.com/atollhq/atoll/fleet/link/content"
	"github.com/atollhq/atoll/internal/releasedtest"
)

// Schema 4 added terms, waits and sealed secrets. The prices wait, because the shop is frozen and on hold.
func TestHubOfTheSecondRelease(t *testing.T) {
	f := releasedtest.Open(t, "882947c5/shop.tar.zst")
	ctx, hub := t.Context(), filepath.Join(t.TempDir(), "hub")
	manifest, err := backup.Restore(ctx, bytes.NewReader(f.Read("hub.backup")), hub, nil)
	must(t, err)
	if manifest.Program != "v0.0.0-882947c5" {
		t.Errorf("the backup is from %s", manifest.Program)
	}
	store, err := sites.Open(ctx, sites.Config{Path: filepath.Join(hub, "sites.db")})
	must(t, err)
	defer func() { must(t, store.Close()) }()

	desired, err := store.Desired(ctx, site)
	must(t, err)
	if len(desired.Apps) != 5 || desired.Schedule == nil || len(desired.Schedule.Windows) != 1 {
		t.Errorf("the site is assigned %+v with the schedule %+v", desired.Apps, desired.Schedule)
	}
	apps, err := store.Apps(ctx, site)
	must(t, err)
	if !slices.ContainsFunc(apps, func(a wire.AppStatus) bool { return a.Name == "prices" && a.Wait.Staged() }) {
		t.Errorf("the prices do not wait in %+v", apps)
	}
	state, err := store.State(ctx, site)
	must(t, err)
	var sealed sites.Sealed
	must(t, state.ReadSealed(ctx, &sealed))
	if hold := state.Site.Status.Hold; len(sealed.Stored) == 0 || hold == nil || hold.Reason != "stocktaking" {
		t.Errorf("the site has %d sealed secrets and the hold %+v", len(sealed.Stored), hold)
	}

	// Another digest would have every site fetch and apply the app again.
	blobs, err := content.Open(filepath.Join(hub, "blobs"))
	must(t, err)
	for _, app := range desired.Apps {
		data, err := blobs.Read(app.Bundle)
		must(t, err)
		bundle, err := wire.DecodeBundle(data)
		must(t, err)
		if _, digest, err := bundle.Encode(); err != nil || digest != app.Bundle {
			t.Errorf("the bundle of %s encodes to %s, %v; want %s", app.Name, digest, err, app.Bundle)
		}
	}
}
