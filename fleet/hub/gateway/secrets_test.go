package gateway

import (
	"bytes"
	"errors"
	"fmt"
	"log/slog"
	"path/filepath"
	"testing"

	"filippo.io/age"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/hub/sites"
	"github.com/atollhq/atoll/fleet/link/content"
	"github.com/atollhq/atoll/fleet/link/enrol"
	"github.com/atollhq/atoll/fleet/secrets"
)

// A site that receives its apps without their secrets does not retry soon, so a transient read error fails the request.
func TestNoSecretsWhileTheDiskFails(t *testing.T) {
	for _, row := range []struct {
		name   string
		fails  error
		served bool
	}{
		{"the disk fails", errors.New("input/output error"), false},
		{"the bundle is gone", fmt.Errorf("read blob: %w", content.ErrNotFound), true},
	} {
		g := &Gateway{cfg: Config{Log: slog.New(slog.DiscardHandler)}, vault: newVault(nil, func(wire.Digest) ([]byte, error) { return nil, row.fails })}
		err := g.sealSecrets(t.Context(), sites.State{}, &wire.Desired{Site: "a", Apps: []wire.App{{Name: "pos", Bundle: wire.DigestOf(nil)}}}, &workspace{})
		if (err == nil) != row.served {
			t.Errorf("%s: %v", row.name, err)
		}
	}
}

func TestSecretsAreSealedAgainOnlyForANewBundleOrKey(t *testing.T) {
	ctx := t.Context()
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	store, err := sites.Open(ctx, sites.Config{Path: filepath.Join(t.TempDir(), "sites.db")})
	check(err)
	defer func() { check(store.Close()) }()
	site := &api.Site{}
	site.Name = "a"
	_, err = store.Create(ctx, site)
	check(err)
	g := &Gateway{cfg: Config{Sites: store, Log: slog.New(slog.DiscardHandler)}, vault: newVault(nil, nil), workspaces: newWorkspaces()}
	var key *age.X25519Identity
	enrolAgain := func() {
		key, err = age.GenerateX25519Identity()
		check(err)
		check(enrolStore{store}.ChangeSite(ctx, "a", func(s *enrol.Site) error { s.Seal = key.Recipient().String(); return nil }))
	}
	seal := func(bundles ...wire.Digest) []wire.App {
		t.Helper()
		d := &wire.Desired{Site: "a"}
		for i, b := range bundles {
			g.vault.known[b] = bundleSecrets{values: make([]secrets.Value, 1)}
			d.Apps = append(d.Apps, wire.App{Name: fmt.Sprint("app", i), Bundle: b})
		}
		state, err := store.State(ctx, "a")
		check(err)
		_, err = g.compose(ctx, "a", func(state sites.State, in *workspace) (any, error) { return nil, g.sealSecrets(ctx, state, d, in) })
		check(err)
		for i := range d.Apps {
			d.Apps[i].Secrets = bytes.Clone(d.Apps[i].Secrets) // out of the workspace
		}
		for _, a := range d.Apps {
			_, err := secrets.Unseal(a.Secrets, key.String(), "a", a.Bundle)
			check(err)
		}
		var sealed sites.Sealed
		if err := state.ReadSealed(ctx, &sealed); err != nil || len(sealed.Stored) != len(bundles) {
			t.Errorf("%d are stored for %d apps: %v", len(sealed.Stored), len(bundles), err)
		}
		return d.Apps
	}
	enrolAgain()
	before, after := seal("pos", "web"), seal("pos", "web 2")
	if !bytes.Equal(before[0].Secrets, after[0].Secrets) {
		t.Error("an app that stays is sealed again")
	}
	enrolAgain()
	seal("pos", "web 2")
	seal("pos")
}
