package compat_test

import (
	"bytes"
	"path/filepath"
	"strings"
	"testing"

	"github.com/atollhq/atoll/fleet/hub/backup"
	"github.com/atollhq/atoll/fleet/hub/sites"
	"github.com/atollhq/atoll/internal/releasedtest"
	"github.com/atollhq/atoll/tests/compat/released"
)

// Schema 5 added the retries in a site's terms.
func TestHubOfTheFifthRelease(t *testing.T) {
	f := releasedtest.Open(t, "cb6f6711/shop.tar.zst")
	ctx, hub := t.Context(), filepath.Join(t.TempDir(), "hub")
	manifest, err := backup.Restore(ctx, bytes.NewReader(f.Read("hub.backup")), hub, nil)
	must(t, err)
	if !strings.HasSuffix(manifest.Program, string(released.V05)) {
		t.Errorf("the backup is from %s", manifest.Program)
	}
	store, err := sites.Open(ctx, sites.Config{Path: filepath.Join(hub, "sites.db")})
	must(t, err)
	defer func() { must(t, store.Close()) }()
	desired, err := store.Desired(ctx, site)
	must(t, err)
	if len(desired.Apps) != 4 || len(desired.Retries) != 1 || desired.Retries["till"] == 0 {
		t.Errorf("the site is assigned %+v with the retries %v", desired.Apps, desired.Retries)
	}
}
