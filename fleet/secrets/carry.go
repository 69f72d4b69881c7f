package secrets

import (
	"encoding/json"
	"errors"
	"fmt"

	"filippo.io/age"

	"github.com/atollhq/atoll/fleet/api/wire"
)

// A sealed document names its bundle, so a new image needs a new document even though no secret has changed. Sealing
// that for every site would be most of the hub's work for a release. Each site has the values and the key, and does it
// for itself. What the site stores is what the hub would have sent, so an older binary can still open it.

// Fingerprint is equal for bundles that decrypt to the same values in the same places, given the same variables. It
// needs no key, and is empty for a bundle without secrets, which may be nil.
func Fingerprint(b *wire.Bundle) (wire.Digest, error) {
	if b == nil {
		return "", nil
	}
	var text []byte
	for i, object := range Documents(b) {
		if !IsEncrypted(object) {
			continue
		}
		metadata, err := json.Marshal(object[Field]) // holds the data key, and the files of a secretGenerator
		if err != nil {
			return "", fmt.Errorf("object %d: %w", i+1, err)
		}
		text = fmt.Appendf(text, "%d %s\n", i, metadata)
		for _, l := range leaves(object) {
			text = fmt.Appendf(text, "%q %q %q\n", l.path, l.aad, l.text)
		}
	}
	for _, name := range b.SecretVariables() {
		text = fmt.Appendf(text, "variable %s\n", name)
	}
	if text == nil {
		return "", nil
	}
	return wire.DigestOf(text), nil
}

// Carry adds to want the secrets that a patch with wire.Patch.CarrySecrets has left out. have is the desired state that
// was patched, identity is the site's key, and read returns bundles. After an error the site must fetch want whole.
func Carry(have, want *wire.Desired, identity string, read func(wire.Digest) ([]byte, error)) error {
	key, err := age.ParseX25519Identity(identity)
	if err != nil {
		return errors.New("carry secrets over: the key of this site is damaged")
	}
	before := make(map[string]wire.App, len(have.Apps))
	for _, a := range have.Apps {
		before[a.Name] = a
	}
	for i := range want.Apps {
		a := &want.Apps[i]
		switch old := before[a.Name]; {
		case len(a.Secrets) > 0:
		case a.Bundle == old.Bundle:
			a.Secrets = old.Secrets
		default:
			if a.Secrets, err = reseal(old, Document{Site: want.Site, Bundle: a.Bundle}, key, read); err != nil {
				return fmt.Errorf("carry over the secrets of app %s: %w", a.Name, err)
			}
		}
	}
	return nil
}

// reseal fills a document with the values of an app's old bundle. It returns nil if the new bundle has no secrets.
func reseal(old wire.App, d Document, key *age.X25519Identity, read func(wire.Digest) ([]byte, error)) ([]byte, error) {
	wanted, err := readFingerprint(d.Bundle, read)
	if err != nil || wanted == "" {
		return nil, err
	}
	// The hub compared with the bundle that the site last reported, which need not be this one.
	had, err := readFingerprint(old.Bundle, read)
	if err != nil {
		return nil, err
	}
	if had != wanted {
		return nil, errors.New("the new bundle has other secrets")
	}
	if d.Values, err = Unseal(old.Secrets, key.String(), d.Site, old.Bundle); err != nil {
		return nil, err
	}
	return Seal(d, key.Recipient().String())
}

func readFingerprint(digest wire.Digest, read func(wire.Digest) ([]byte, error)) (wire.Digest, error) {
	data, err := read(digest)
	if err != nil {
		return "", err
	}
	b, err := InBundle(data)
	if err != nil {
		return "", err
	}
	return Fingerprint(b)
}
