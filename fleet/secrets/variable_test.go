package secrets_test

import (
	"errors"
	"strings"
	"testing"

	"filippo.io/age"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/secrets"
	"github.com/atollhq/atoll/internal/checktest"
)

func encrypterFor(rings ...*secrets.Keyring) *secrets.VariableEncrypter {
	var recipients []string
	for _, ring := range rings {
		recipients = append(recipients, ring.Recipient())
	}
	return checktest.Must(secrets.NewVariableEncrypter(recipients))
}

func TestAVariableOpensOnlyInItsPlace(t *testing.T) {
	const value = "it's \"a\"\n${key}"
	hub, region, other := keyring(t), keyring(t), keyring(t)
	encrypted := encrypterFor(hub, region).Encrypt("oslo", "key", value)
	for _, row := range []struct {
		name                  string
		ring                  *secrets.Keyring
		site, variable, given string
		refusal               string
	}{
		{"at the hub", hub, "oslo", "key", encrypted, ""},
		{"at the region", region, "oslo", "key", encrypted, ""},
		{"with a retired key", other.With(hub), "oslo", "key", encrypted, ""},
		{"at another hub", other, "oslo", "key", encrypted, "not encrypted to this hub"},
		{"for another site", hub, "rome", "key", encrypted, "another site or variable"},
		{"as another variable", hub, "oslo", "pin", encrypted, "another site or variable"},
		{"cut short", hub, "oslo", "key", encrypted[:60] + "]", "damaged"},
		{"in clear text", hub, "oslo", "key", value, "damaged"},
	} {
		got, err := row.ring.Variables().Open(row.site, row.variable, row.given)
		if (row.refusal == "" && got != value) || (row.refusal != "" && (err == nil || !strings.Contains(err.Error(), row.refusal))) {
			t.Errorf("%s: %q, %v", row.name, got, err)
		}
	}
	if !encrypterFor(region).Covers(encrypted) || encrypterFor(hub, other).Covers(encrypted) {
		t.Error("Covers is wrong about the recipients")
	}
}

func TestAVariableForOneAppOpensForNoOther(t *testing.T) {
	hub := keyring(t)
	given := map[string]any{"key": encrypterFor(hub).Encrypt("oslo", "pos.key", "hunter2")}
	values, err := hub.Variables().OpenApp("oslo", wire.App{Name: "pos", Variables: given}, []string{"key", "unset"})
	if err != nil || len(values) != 2 || values[0].Variable() != "key" || values[0].Value != "hunter2" || values[1].Value != "" {
		t.Errorf("got %v, %v", values, err)
	}
	if _, err := hub.Variables().OpenApp("oslo", wire.App{Name: "menu", Variables: given}, []string{"key"}); err == nil {
		t.Error("another app gets the value")
	}
}

func TestSplitReplacesAVariableOfTheSameBundle(t *testing.T) {
	hub, key, bundle := keyring(t), checktest.Must(age.GenerateX25519Identity()), wire.DigestOf(nil)
	var have *wire.Desired
	for _, value := range []string{"first", "second"} {
		app := wire.App{Name: "pos", Bundle: bundle, Variables: map[string]any{"key": encrypterFor(hub).Encrypt("oslo", "key", value)}}
		joined := secrets.Joined{Site: "oslo", Bundles: map[wire.Digest][]secrets.Value{
			bundle: checktest.Must(hub.Variables().OpenApp("oslo", app, []string{"key"})),
		}}
		want := &wire.Desired{Site: "oslo", Apps: []wire.App{app}, JoinedSecrets: checktest.Must(secrets.SealJoined(joined, key.Recipient().String()))}
		checktest.NoError(t, secrets.Split(have, want, key.String()))
		if got := checktest.Must(secrets.Unseal(want.Apps[0].Secrets, key.String(), "oslo", bundle)); got[0].Value != value {
			t.Errorf("the site has %v, want %s", got, value)
		}
		have = want
	}
}

func TestARecipientIsNotQuoted(t *testing.T) {
	private := checktest.Must(age.GenerateX25519Identity()).String()
	if _, err := secrets.NewVariableEncrypter([]string{private}); err == nil || strings.Contains(err.Error(), private) {
		t.Errorf("got %v", err)
	}
}

func FuzzOpenVariable(f *testing.F) {
	ring := checktest.Must(secrets.ParseKeyring(checktest.Must(secrets.NewKey())))
	f.Add(encrypterFor(ring).Encrypt("oslo", "key", "hunter2"))
	f.Add("ENC[atoll,1,00]")
	f.Fuzz(func(t *testing.T, text string) {
		value, err := ring.Variables().Open("oslo", "key", text)
		if (err == nil && value != "hunter2") || (errors.Is(err, secrets.ErrNotForHub) && !secrets.IsEncryptedVariable(text)) {
			t.Errorf("got %q, %v", value, err)
		}
	})
}
