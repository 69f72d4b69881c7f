package gateway

import (
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"filippo.io/age"
	"sigs.k8s.io/yaml"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/hub/sites"
	"github.com/atollhq/atoll/fleet/link/content"
	"github.com/atollhq/atoll/fleet/link/enrol"
	"github.com/atollhq/atoll/fleet/secrets"
)

// patchRig is a gateway with real stores and keys, and one site with the apps "base" and "pos".
type patchRig struct {
	*Gateway
	t   *testing.T
	key *age.X25519Identity
}

func (r *patchRig) check(err error) {
	r.t.Helper()
	if err != nil {
		r.t.Fatal(err)
	}
}

func newPatchRig(t *testing.T) *patchRig {
	r, cfg := &patchRig{t: t}, Config{Log: slog.New(slog.DiscardHandler)}
	var errs [5]error
	cfg.Sites, errs[0] = sites.Open(t.Context(), sites.Config{Path: filepath.Join(t.TempDir(), "sites.db")})
	cfg.Blobs, errs[1] = content.Open(t.TempDir())
	cfg.SigningKeys, errs[2] = content.LoadKeys(t.TempDir())
	cfg.SecretKeys, errs[3] = secrets.LoadKeyring(filepath.Join(t.TempDir(), "key"))
	r.key, errs[4] = age.GenerateX25519Identity()
	r.check(errors.Join(errs[:]...))
	t.Cleanup(func() { r.check(cfg.Sites.Close()) })
	site := &api.Site{}
	site.Name = "a"
	_, err := cfg.Sites.Create(t.Context(), site)
	r.check(err)
	r.check(enrolStore{cfg.Sites}.ChangeSite(t.Context(), "a", func(s *enrol.Site) error {
		s.Seal = r.key.Recipient().String()
		return nil
	}))
	r.Gateway = &Gateway{cfg: cfg, vault: newVault(cfg.SecretKeys, cfg.Blobs.Read), patcher: content.NewPatcher(cfg.Blobs)}
	return r
}

func (r *patchRig) secret(password string) (object wire.Manifest) {
	plain := "apiVersion: v1\nkind: Secret\nmetadata: {name: till}\nstringData: {password: " + password + "}\n"
	text, err := secrets.Encrypt([]byte(plain), []string{r.cfg.SecretKeys.Recipient()}, "", time.Now())
	r.check(errors.Join(err, yaml.Unmarshal(text, &object)))
	return object
}

func (r *patchRig) app(name string, objects ...wire.Manifest) wire.App {
	data, _, err := (&wire.Bundle{App: name, Objects: objects}).Encode()
	r.check(err)
	digest, err := r.cfg.Blobs.Put(data)
	r.check(err)
	return wire.App{Name: name, Bundle: digest, Size: int64(len(data))}
}

func (r *patchRig) assign(apps ...wire.App) sites.State {
	_, err := r.cfg.Sites.Assign(r.t.Context(), []sites.Assignment{{Site: "a", Release: "r-000001", Apps: apps}})
	r.check(err)
	state, err := r.cfg.Sites.State(r.t.Context(), "a")
	r.check(err)
	return state
}

// whole returns the desired state as a site fetches it.
func (r *patchRig) whole(state sites.State) *wire.Desired {
	d, err := state.Desired(r.t.Context())
	r.check(err)
	in := &workspace{}
	r.check(r.sealSecrets(r.t.Context(), state, d, in))
	r.check(r.cfg.Sites.ChangeSealed(r.t.Context(), "a", in.changes))
	return d
}

func (r *patchRig) opened(d *wire.Desired) (text string) {
	for _, a := range d.Apps {
		if len(a.Secrets) > 0 {
			values, err := secrets.Unseal(a.Secrets, r.key.String(), "a", a.Bundle)
			r.check(err)
			text += fmt.Sprintln(a.Name, values)
		}
	}
	return text
}

func TestPatchHasOnlyTheSecretsThatASiteCannotCarry(t *testing.T) {
	r := newPatchRig(t)
	config := func(name string) wire.Manifest {
		return wire.Manifest{"apiVersion": "v1", "kind": "ConfigMap", "metadata": wire.Manifest{"name": name}}
	}
	base, first := r.app("base", r.secret("of-the-base")), r.secret("first")
	old, newImage, plain := r.app("pos", first, config("v1")), r.app("pos", first, config("v2")), r.app("pos", config("v1"))
	for _, row := range []struct {
		name     string
		from, to wire.App
		sent     []string
	}{
		{"another object changes", old, newImage, nil},
		{"the secret changes", old, r.app("pos", r.secret("second"), config("v1")), []string{"pos"}},
		{"the secret moves in the bundle", old, r.app("pos", config("v1"), first), []string{"pos"}},
		{"a secret is added", plain, old, []string{"pos"}},
		{"the secret is removed", old, plain, nil},
	} {
		have, state := r.whole(r.assign(base, row.from)), r.assign(base, row.to)
		in := &workspace{reported: []wire.AppStatus{{Name: "base", Wanted: base.Bundle}, {Name: "pos", Wanted: row.from.Bundle}}}
		patch, err := r.patch(t.Context(), state, in)
		if err != nil || patch == nil {
			t.Fatalf("%s: no patch: %v", row.name, err)
		}
		if sent := slices.Sorted(maps.Keys(patch.Secrets)); !slices.Equal(sent, row.sent) || !patch.CarrySecrets {
			t.Errorf("%s: the secrets of %v are sent, want %v; CarrySecrets is %t", row.name, sent, row.sent, patch.CarrySecrets)
		}
		want, keys := r.whole(state), r.cfg.SigningKeys.Public()
		env, got, err := content.ApplyPatch(r.cfg.Blobs, have, wire.Welcome{Generation: want.Generation, Patch: patch}, keys)
		r.check(err)
		if _, err := wire.OpenDesired(env, keys, "a"); !errors.Is(err, wire.ErrSignature) {
			t.Errorf("%s: the partial document passes for a whole one: %v", row.name, err)
		}
		r.check(secrets.Carry(have, got, r.key.String(), r.cfg.Blobs.Read))
		if r.opened(got) != r.opened(want) {
			t.Errorf("%s: the site has\n%swant\n%s", row.name, r.opened(got), r.opened(want))
		}
	}
}
