package secrets

import (
	"errors"
	"fmt"
	"reflect"

	"filippo.io/age"

	"github.com/atollhq/atoll/fleet/api/wire"
)

// Every sealed document costs a key exchange, and one for each site and app was most of the hub's work for a first
// release. So the hub seals all of a site's values as one document, and the site seals them again for each app. As with
// Carry, the site stores what an older hub would have sent, so an older binary can still open it.

// Joined is the content of wire.Desired.JoinedSecrets.
type Joined struct {
	Site    string                  `json:"site"`
	Bundles map[wire.Digest][]Value `json:"bundles"`
}

// SealJoined encrypts the secrets of all of a site's apps to its key. Together they have the size limit of one app's.
func SealJoined(j Joined, recipient string) ([]byte, error) {
	return sealDocument(j.Site, j, recipient)
}

// Split replaces want.JoinedSecrets by the secrets of each app. identity is the site's key. have is the site's present
// desired state, or nil: secrets that stay keep their ciphertext, so that the site need not store them again. After an
// error the site must fetch want without joined secrets. Errors: ErrSealed.
func Split(have, want *wire.Desired, identity string) error {
	key, err := age.ParseX25519Identity(identity)
	if err != nil {
		return errors.New("open the secrets: the key of this site is damaged")
	}
	var joined Joined
	if err := unsealDocument(want.JoinedSecrets, key, &joined); err != nil {
		return err
	}
	if joined.Site != want.Site {
		return errors.New("open the secrets: they are those of another site")
	}
	before := map[wire.Digest][]byte{}
	if have != nil {
		for _, a := range have.Apps {
			before[a.Bundle] = a.Secrets
		}
	}
	for i := range want.Apps {
		a := &want.Apps[i]
		values := joined.Bundles[a.Bundle]
		if len(values) == 0 {
			continue
		}
		if a.Secrets = before[a.Bundle]; len(a.Secrets) > 0 {
			// Not after a new enrolment, nor after a secret variable has changed.
			if had, err := Unseal(a.Secrets, identity, want.Site, a.Bundle); err == nil && reflect.DeepEqual(had, values) {
				continue
			}
		}
		a.Secrets, err = Seal(Document{Site: want.Site, Bundle: a.Bundle, Values: values}, key.Recipient().String())
		if err != nil {
			return fmt.Errorf("app %s: %w", a.Name, err)
		}
	}
	want.JoinedSecrets = nil
	return nil
}
