package content_test

import (
	"crypto/ed25519"
	"encoding/json"
	"fmt"
	"reflect"
	"slices"
	"testing"
	"time"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/link/content"
)

// bump is a site with thirty apps, of which the first is to get another image.
type bump struct {
	hub, site  *content.Store
	key        ed25519.PrivateKey
	have, want wire.Desired
	reported   []wire.AppStatus
}

func newBump(t testing.TB) *bump {
	b := &bump{key: ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize)), have: wire.Desired{Site: "shop", Generation: 1}}
	b.hub, _ = store(t)
	b.site, _ = store(t)
	old := bundle(10, "1.0.0")
	put(t, b.hub, old)
	digest := put(t, b.site, old)
	for i := range 30 {
		name := fmt.Sprintf("app%02d", i)
		b.have.Apps = append(b.have.Apps, wire.App{Name: name, Bundle: digest, Size: int64(len(old)), Variables: map[string]any{"tills": json.Number("3")}})
		b.reported = append(b.reported, wire.AppStatus{Name: name, Wanted: digest})
	}
	b.want = wire.Desired{Site: "shop", Generation: 2, Release: "r-000002", Commit: digest.Hex()[:40], IssuedAt: time.Unix(1e9, 0).UTC(), Apps: slices.Clone(b.have.Apps)}
	b.change(t, bundle(10, "1.0.1"))
	return b
}

func (b *bump) change(t testing.TB, data []byte) {
	b.want.Apps[0].Bundle, b.want.Apps[0].Size = put(t, b.hub, data), int64(len(data))
}

func (b *bump) welcome(t testing.TB) wire.Welcome {
	patch, err := content.NewPatcher(b.hub).Make(b.reported, &b.want, func() (wire.Envelope, error) { return wire.SealDesired(&b.want, b.key) })
	if err != nil {
		t.Fatal(err)
	}
	return wire.Welcome{Generation: b.want.Generation, Patch: patch}
}

func (b *bump) apply(w wire.Welcome) (*wire.Desired, error) {
	_, got, err := content.ApplyPatch(b.site, &b.have, w, []wire.PublicKey{wire.NamePublicKey(b.key.Public().(ed25519.PublicKey))})
	return got, err
}

func TestPatchOfOneImage(t *testing.T) {
	b := newBump(t)
	text, err := json.Marshal(b.welcome(t).Patch)
	if err != nil || len(text) > 400 {
		t.Errorf("%d bytes, %v: %s", len(text), err, text)
	}
	t.Logf("%d bytes", len(text))
	if got, err := b.apply(b.welcome(t)); err != nil || !reflect.DeepEqual(got, &b.want) {
		t.Fatalf("the site makes %+v of it: %v", got, err)
	}
	if _, err := b.site.Read(b.want.Apps[0].Bundle); err != nil {
		t.Error(err)
	}
}

func TestPatchLeavesOutSecretsThatStay(t *testing.T) {
	b := newBump(t)
	for i := range b.have.Apps {
		b.have.Apps[i].Secrets = make([]byte, 500)
		b.want.Apps[i].Secrets = b.have.Apps[i].Secrets
	}
	b.want.Apps[0].Secrets = []byte("sealed for the new bundle")
	patch, err := content.NewPatcher(b.hub).Make(b.reported, &b.want, func() (wire.Envelope, error) {
		return wire.SealDesired(&b.want, b.key)
	})
	if err != nil || patch == nil || len(patch.Secrets) != 1 {
		t.Fatalf("patch %+v: %v", patch, err)
	}
	w := wire.Welcome{Generation: b.want.Generation, Patch: patch}
	if got, err := b.apply(w); err != nil || !reflect.DeepEqual(got, &b.want) {
		t.Errorf("the site makes %+v of it: %v", got, err)
	}
	b.have.Apps[7].Secrets = []byte("sealed at another time")
	if _, err := b.apply(w); err == nil {
		t.Error("a site with other secrets takes the patch")
	}
}

func TestPatchOfAnActivation(t *testing.T) {
	b := newBump(t)
	b.want.Apps[0] = b.have.Apps[0]
	b.have.Apps[0].Activation = wire.ActivateQueued
	patch, err := content.NewPatcher(b.hub).Make(b.reported, &b.want, func() (wire.Envelope, error) {
		return wire.SealDesired(&b.want, b.key)
	})
	if err != nil || patch == nil {
		t.Fatalf("no patch: %v", err)
	}
	if got, err := b.apply(wire.Welcome{Generation: b.want.Generation, Patch: patch}); err != nil || !reflect.DeepEqual(got, &b.want) {
		t.Errorf("the site makes %+v of it: %v", got, err)
	}
}

func TestNoPatch(t *testing.T) {
	for name, change := range map[string]func(*bump){
		"an app goes":            func(b *bump) { b.want.Apps = b.want.Apps[:29] },
		"an app is renamed":      func(b *bump) { b.want.Apps[29].Name = "other" },
		"much changes":           func(b *bump) { b.change(t, bundle(1000, "2")) },
		"a bundle is very long":  func(b *bump) { b.change(t, make([]byte, 5<<20)) },
		"secrets are long":       func(b *bump) { b.want.Apps[0].Secrets = make([]byte, wire.MaxHello) },
		"the old bundle is gone": func(b *bump) { b.reported[0].Wanted = wire.DigestOf(nil) },
		"the site names none":    func(b *bump) { b.reported[0].Wanted = "" },
	} {
		b := newBump(t)
		change(b)
		if b.welcome(t).Patch != nil {
			t.Errorf("%s: there is a patch", name)
		}
	}
}

func TestPatchThatDoesNotFitLeavesNothing(t *testing.T) {
	for name, change := range map[string]func(*bump, *wire.Welcome){
		"another site":       func(b *bump, _ *wire.Welcome) { b.have.Site = "other" },
		"other values":       func(b *bump, _ *wire.Welcome) { b.have.Apps[7].Variables = nil },
		"another old bundle": func(b *bump, _ *wire.Welcome) { b.have.Apps[0].Bundle = put(t, b.site, bundle(9, "0.9")) },
		"a lost old bundle":  func(b *bump, _ *wire.Welcome) { b.have.Apps[0].Bundle = wire.DigestOf(nil) },
		"another generation": func(_ *bump, w *wire.Welcome) { w.Generation++ },
		"one more delta":     func(_ *bump, w *wire.Welcome) { w.Patch.Deltas["app01"] = w.Patch.Deltas["app00"] },
	} {
		b := newBump(t)
		w := b.welcome(t)
		change(b, &w)
		if _, err := b.apply(w); err == nil {
			t.Errorf("%s: it is taken", name)
		}
		if _, err := b.site.Stat(b.want.Apps[0].Bundle); err == nil {
			t.Errorf("%s: its bundle is kept", name)
		}
	}
}

// Whatever a patch says, a site makes of it what the hub has signed, or nothing.
func FuzzPatch(f *testing.F) {
	b := newBump(f)
	seed, err := json.Marshal(b.welcome(f))
	if err != nil {
		f.Fatal(err)
	}
	f.Add(seed)
	f.Fuzz(func(t *testing.T, data []byte) {
		var w wire.Welcome
		if wire.Unmarshal(data, &w) != nil || w.Patch == nil {
			return
		}
		if got, err := b.apply(w); err == nil && !reflect.DeepEqual(got, &b.want) {
			t.Errorf("the site takes %+v", got)
		}
	})
}
