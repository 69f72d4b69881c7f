package gateway

import (
	"fmt"
	"strings"
	"testing"

	"github.com/atollhq/atoll/fleet/api/hubapi"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/link/content"
	"github.com/atollhq/atoll/fleet/secrets"
	"github.com/atollhq/atoll/internal/checktest"
)

func otherRing() *secrets.Keyring {
	return checktest.Must(secrets.ParseKeyring(checktest.Must(secrets.NewKey())))
}

func (r *patchRig) encrypt(item hubapi.SecretVariable, regions map[string]string, recipients ...string) hubapi.EncryptedVariable {
	r.t.Helper()
	out, _, err := r.encryptVariables(hubapi.SecretVariables{Items: []hubapi.SecretVariable{item}, Recipients: recipients}, regions)
	r.check(err)
	return out.Items[0]
}

// appWithKey returns a version of an app with a secret variable.
func (r *patchRig) appWithKey(version, encrypted string) wire.App {
	data, _, err := wire.Bundle{
		App: "pos", Variables: map[string]wire.Variable{"key": {Type: wire.TypeString, Secret: true}},
		Objects: []wire.Manifest{{"apiVersion": "v1", "kind": "ConfigMap", "metadata": wire.Manifest{"name": version}}},
	}.Encode()
	r.check(err)
	return wire.App{Name: "pos", Bundle: checktest.Must(r.cfg.Blobs.Put(data)), Size: int64(len(data)), Variables: map[string]any{"key": encrypted}}
}

func TestASiteGetsItsOwnSecretVariable(t *testing.T) {
	r := newPatchRig(t)
	key := func(site, value string) string {
		return r.encrypt(hubapi.SecretVariable{Site: site, Name: "key", Value: value}, nil).Encrypted
	}
	expect := func(when string, d *wire.Desired, want string) {
		t.Helper()
		if got := r.opened(d); !strings.Contains(got, want) || (want == "" && got != "") {
			t.Errorf("%s, the site has %q", when, got)
		}
	}
	expect("at first", r.whole(r.assign(r.appWithKey("v1", key("a", "first")))), "first")
	expect("with another site's value", r.whole(r.assign(r.appWithKey("v1", key("b", "of-b")))), "")
	second := r.appWithKey("v1", key("a", "second"))
	have := r.whole(r.assign(second))
	expect("after a change", have, "second")

	next := r.appWithKey("v2", fmt.Sprint(second.Variables["key"]))
	state := r.assign(next)
	patch := checktest.Must(r.patch(t.Context(), state, &workspace{reported: []wire.AppStatus{{Name: "pos", Wanted: second.Bundle}}}))
	if len(patch.Secrets) > 0 {
		t.Error("a new image costs an encryption")
	}
	_, got, err := content.ApplyPatch(r.cfg.Blobs, have, wire.Welcome{Generation: r.whole(state).Generation, Patch: patch}, r.cfg.SigningKeys.Public())
	r.check(err)
	r.check(secrets.Carry(have, got, r.key.String(), r.cfg.Blobs.Read))
	expect("after a patch", got, "second")

	guest := &wire.Desired{Site: "a", Generation: 1, Apps: []wire.App{next}}
	checktest.Must(r.SealGuest(guest, r.key.Recipient().String()))
	expect("as a guest", guest, "second")
	if names := r.secretNames("pos", next.Bundle); fmt.Sprint(names) != "[app pos: variable key]" {
		t.Errorf("a rekey of the site lists %v", names)
	}
}

func TestEncryptVariables(t *testing.T) {
	r, east, west, stranger := newPatchRig(t), otherRing(), otherRing(), otherRing()
	regions := map[string]string{"east": east.Recipient(), "west": west.Recipient(), "new": ""}
	opens := func(ring *secrets.Keyring, answer hubapi.EncryptedVariable) bool {
		value, _ := ring.Variables().Open("a", "key", answer.Encrypted)
		return value == "hunter2"
	}
	item := hubapi.SecretVariable{Site: "a", Name: "key", Region: "east", Value: "hunter2"}
	first := r.encrypt(item, regions)
	if !opens(r.cfg.SecretKeys, first) || !opens(east, first) || opens(west, first) {
		t.Error("the value is not for the hub and the site's region alone")
	}
	item.Encrypted = first.Encrypted
	if r.encrypt(item, regions) != first {
		t.Error("the same value is encrypted again")
	}
	if !opens(stranger, r.encrypt(item, regions, stranger.Recipient())) {
		t.Error("a further hub cannot open the value")
	}
	if item.Value = "hunter3"; r.encrypt(item, regions) == first {
		t.Error("another value changes nothing")
	}
	item.Value, item.Region = "", "west"
	if moved := r.encrypt(item, regions, stranger.Recipient()); !opens(west, moved) || opens(stranger, moved) {
		t.Error("a stored value is not encrypted again to the region alone")
	}
	item.Site = "b"
	if copied := r.encrypt(item, regions); copied.Encrypted != "" || !strings.Contains(copied.Problem, "another site") {
		t.Errorf("a copied value gives %+v", copied)
	}
	for want, items := range map[string][]hubapi.SecretVariable{
		"named twice":     {item, item},
		"never connected": {{Site: "a", Name: "key", Region: "new", Value: "x"}},
		"invalid":         {{Site: "a", Name: "a b", Value: "x"}},
		"more than":       {{Site: "a", Name: "key", Value: strings.Repeat("x", secrets.MaxVariableBytes+1)}},
	} {
		if _, _, err := r.encryptVariables(hubapi.SecretVariables{Items: items}, regions); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %s", err, want)
		}
	}
}
