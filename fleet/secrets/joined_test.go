package secrets_test

import (
	"bytes"
	"encoding/json"
	"errors"
	"reflect"
	"testing"

	"filippo.io/age"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/secrets"
	"github.com/atollhq/atoll/internal/checktest"
)

func TestSplit(t *testing.T) {
	key, newKey := checktest.Must(age.GenerateX25519Identity()), checktest.Must(age.GenerateX25519Identity())
	pos, web := wire.DigestOf([]byte("pos")), wire.DigestOf([]byte("web"))
	values := map[wire.Digest][]secrets.Value{
		pos: {{Object: 2, Path: []string{"pin"}, Value: json.Number("9007199254740993")}},
		web: {{Path: []string{"data", "password"}, Value: "hunter2"}, {Path: []string{"on"}, Value: true}},
	}
	sent := func(site string, to *age.X25519Identity) *wire.Desired {
		sealed := checktest.Must(secrets.SealJoined(secrets.Joined{Site: site, Bundles: values}, to.Recipient().String()))
		apps := []wire.App{{Name: "plain", Bundle: wire.DigestOf(nil)}, {Name: "pos", Bundle: pos}, {Name: "web", Bundle: web}}
		return &wire.Desired{Site: "oslo", Apps: apps, JoinedSecrets: sealed}
	}
	split := func(have *wire.Desired, key *age.X25519Identity) *wire.Desired {
		t.Helper()
		want := sent("oslo", key)
		checktest.NoError(t, secrets.Split(have, want, key.String()))
		if want.JoinedSecrets != nil || want.Apps[0].Secrets != nil {
			t.Errorf("more than the apps' own secrets are left: %+v", want)
		}
		for _, a := range want.Apps[1:] {
			got, err := secrets.Unseal(a.Secrets, key.String(), "oslo", a.Bundle)
			if err != nil || !reflect.DeepEqual(got, values[a.Bundle]) {
				t.Errorf("app %s has %v: %v", a.Name, got, err)
			}
		}
		return want
	}
	first := split(nil, key)
	if again := split(first, key); !bytes.Equal(again.Apps[1].Secrets, first.Apps[1].Secrets) {
		t.Error("secrets that stay are sealed again")
	}
	split(first, newKey)

	if err := secrets.Split(nil, sent("oslo", key), newKey.String()); !errors.Is(err, secrets.ErrSealed) {
		t.Errorf("with another key: %v", err)
	}
	if secrets.Split(nil, sent("rome", key), key.String()) == nil {
		t.Error("the secrets of another site are accepted")
	}
	if _, err := secrets.Unseal(sent("oslo", key).JoinedSecrets, key.String(), "oslo", pos); err == nil {
		t.Error("joined secrets pass for those of one app")
	}
}
