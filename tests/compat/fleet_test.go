package compat_test

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"testing"
	"testing/synctest"

	"sigs.k8s.io/yaml"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/hub/backup"
	"github.com/atollhq/atoll/fleet/hub/sites"
	"github.com/atollhq/atoll/fleet/link/content"
	"github.com/atollhq/atoll/fleet/link/enrol"
	"github.com/atollhq/atoll/fleet/render/repo"
	"github.com/atollhq/atoll/fleet/secrets"
	"github.com/atollhq/atoll/pkg/datastore"
)

const (
	site         = "store-1"
	identityFile = "server/server/hub/identity.json"
)

// sharedValue is the identity in a site's datastore. It takes no write.
type sharedValue []byte

func (v sharedValue) Get(context.Context) ([]byte, int64, error) { return v, 1, nil }
func (v sharedValue) Put(context.Context, []byte, int64) (bool, error) {
	return false, errors.New("unexpected write")
}

// runKeeper lets a server that does not lead read its identity and the shared one, once.
func (f fixtures) runKeeper(hub string, shared sharedValue) (k *enrol.Keeper) {
	synctest.Test(f.T, func(t *testing.T) {
		var err error
		k, err = enrol.NewKeeper(enrol.KeeperConfig{
			Client: enrol.Client{URL: hub}, File: f.path(identityFile), Shared: shared, Secret: []byte(f.siteToken().Full()),
			Leading: func() bool { return false }, Log: quiet(),
		})
		must(t, err)
		go func() { _ = k.Run(t.Context(), func() {}) }()
		synctest.Wait()
	})
	return k
}

func (f fixtures) identity() enrol.Identity {
	f.Helper()
	var named struct{ Hub string }
	must(f, json.Unmarshal(f.read(identityFile), &named))
	id, enrolled := f.runKeeper(named.Hub, nil).Identity()
	if !enrolled || id.Site != site {
		f.Fatalf("identity.json is of the site %q, enrolled: %t", id.Site, enrolled)
	}
	return id
}

// A new server gets the identity from the datastore, where it is encrypted with a key from the site token.
func TestSiteIdentity(t *testing.T) {
	f := unpack(t)
	onDisk := f.identity()
	must(t, os.Remove(f.path(identityFile)))
	k := f.runKeeper(onDisk.Hub, f.values(f.path(serverDB))["/atoll/fleet/identity"])
	must(t, k.Problem())
	shared, _ := k.Identity()
	f.equal("the shared identity", shared, onDisk)
}

// What the site accepted carries the hub's signature, and its bundles encode to the same digests today.
func TestDesiredStateAtTheSite(t *testing.T) {
	f := unpack(t)
	id := f.identity()
	blobs, err := content.Open(f.path("server/server/hub/blobs"))
	must(t, err)
	var accepted struct{ Document wire.Digest }
	must(t, json.Unmarshal(f.read(f.only("server/server/hub/releases/*.json")), &accepted))
	data, err := blobs.Read(accepted.Document)
	must(t, err)
	var envelope wire.Envelope
	must(t, wire.Unmarshal(data, &envelope))
	desired, err := wire.OpenDesired(envelope, id.Keys, site)
	must(t, err)

	var apps []string
	for _, app := range desired.Apps {
		apps = append(apps, app.Name)
		data, err := blobs.Read(app.Bundle)
		must(t, err)
		bundle, err := wire.DecodeBundle(data)
		must(t, err)
		_, digest, err := bundle.Encode()
		must(t, err)
		f.equal("the digest of "+app.Name, digest, app.Bundle)
		if app.Name == "till" {
			values, err := secrets.Unseal(app.Secrets, id.Seal, site, app.Bundle)
			must(t, err)
			f.equal("the till's secret at the site", pinIn(f, bundle, values), "pin-4711")
		}
	}
	f.equal("apps", apps, []string{"notice", "prices", "scale", "till"})
}

func pinIn(f fixtures, b *wire.Bundle, values []secrets.Value) any {
	f.Helper()
	for i, o := range b.Objects {
		if o["kind"] == "Secret" {
			must(f, secrets.Put(o, secrets.OfObject(values, i)))
			return o["stringData"].(map[string]any)["pin"]
		}
	}
	return nil
}

func TestHubBackup(t *testing.T) {
	f := unpack(t)
	ctx := t.Context()
	manifest, err := backup.Restore(ctx, bytes.NewReader(f.read("hub.backup")), f.path("hub"), nil)
	must(t, err)
	f.equal("the version", manifest.Program, "v0.0.0-fe72cdf")

	store, err := sites.Open(ctx, sites.Config{Path: f.path("hub/sites.db")})
	must(t, err)
	defer func() { must(t, store.Close()) }()
	s, err := store.Get(ctx, site)
	must(t, err)
	f.equal("the site", fmt.Sprint(s.Labels["ring"], " ", len(s.Status.Nodes)), "shops 2")
	apps, err := store.Apps(ctx, site)
	must(t, err)
	desired, err := store.Desired(ctx, site)
	must(t, err)
	f.equal("apps assigned and reported", [2]int{len(desired.Apps), len(apps)}, [2]int{4, 4})
	for i, app := range apps {
		f.equal("the reported bundle of "+app.Name, app.Bundle, desired.Apps[i].Bundle)
	}

	user, err := store.CheckUserToken(ctx, string(f.read("user-token")))
	must(t, err)
	f.equal("the user token", fmt.Sprint(user.User, user.Groups), "bob[tills]")
	given, _, err := enrol.NewToken(enrol.TokenSpec{Text: string(f.read("enrolment-token"))}, manifest.Created)
	must(t, err)
	row, err := store.Object(ctx, sites.KindToken, given.ID)
	must(t, err)
	var token enrol.Token
	must(t, json.Unmarshal(row, &token))
	f.equal("the enrolment token", fmt.Sprint(token.Hash, token.Site, len(token.Uses)), fmt.Sprint(given.Hash, site, 1))
	row, err = store.Object(ctx, sites.KindWaves, "r-000002-prices")
	must(t, err)
	f.holds(map[string][]byte{"the waves": row}, "the waves", `["canary-00000","store-1"]`)

	keys, err := content.LoadKeys(f.path("hub/signing"))
	must(t, err)
	f.equal("the keys that the site pins", keys.Public(), f.identity().Keys)
	checkHubObjects(f)
	checkRepository(f)
}

func checkHubObjects(f fixtures) {
	_, err := datastore.GroupOf(f.path("hub/datastore"))
	must(f, err)
	var r api.Rollout
	must(f, json.Unmarshal(f.values(f.path("hub/datastore"))["/hub/fleet.atoll.dev/rollouts/r-000002-prices"], &r))
	f.equal("the rollout", fmt.Sprint(r.Spec.Release, " ", r.Status.State), "r-000002 "+api.RolloutAwaitingApproval)
}

func checkRepository(f fixtures) {
	must(f, os.MkdirAll(f.path("hub/git/fleet.git/refs"), 0o700)) // a backup has no empty directories, and git wants this one
	out, err := exec.Command("git", "clone", "-q", "-b", "main", f.path("hub/git/fleet.git"), f.path("clone")).CombinedOutput()
	if err != nil {
		f.Fatalf("git clone: %v\n%s", err, out)
	}
	out, err = exec.Command("git", "-C", f.path("clone"), "log", "--format=%s").Output()
	must(f, err)
	f.equal("the history", string(out), "new prices\nthe till's secret\nthe shop's apps\n")
	fleet, findings := repo.Load(os.DirFS(f.path("clone")))
	if len(findings)+len(fleet.Objections) > 0 || len(fleet.Apps) != 4 {
		f.Fatalf("the repository has %d apps: %v %v", len(fleet.Apps), findings, fleet.Objections)
	}
	f.equal("the waves of prices", fleet.Apps[1].Strategy.Waves, []repo.Wave{{Name: "canary", Sites: "ring=canary", Approval: true}})

	keyring, err := secrets.LoadKeyring(f.path("hub/signing/secrets.key"))
	must(f, err)
	var secret map[string]any
	must(f, yaml.Unmarshal(f.read("clone/till/secret.yaml"), &secret))
	values, err := keyring.Open(secret)
	must(f, err)
	f.equal("the till's secret in Git", pinIn(f, &wire.Bundle{Objects: []map[string]any{secret}}, values), "pin-4711")
}
