package releases

import (
	"errors"

	"filippo.io/age"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/link/enrol"
	"github.com/atollhq/atoll/fleet/secrets"
)

// Identity has the keys for which the hub seals a site's secrets.
type Identity interface {
	Identity() (enrol.Identity, bool)
}

// SecretsOf opens the secrets of an app. They are in memory alone; on the site's disks they are sealed.
func SecretsOf(who Identity, a wire.App, b *wire.Bundle) ([]secrets.Value, error) {
	if !secrets.Needed(b) {
		return nil, nil
	}
	return UnsealSecrets(who, a)
}

func UnsealSecrets(who Identity, a wire.App) ([]secrets.Value, error) {
	id, ok := who.Identity()
	if !ok {
		return nil, errors.New("this site has not enrolled at the hub yet, and has no key for secrets")
	}
	if len(a.Secrets) == 0 {
		return nil, errors.New("the hub has sent no secrets for it: the log of the hub says why")
	}
	for _, key := range append([]string{id.Seal}, id.FormerSeals...) {
		if values, err := secrets.Unseal(a.Secrets, key, id.Site, a.Bundle); !errors.Is(err, secrets.ErrSealed) {
			return values, err
		}
	}
	return nil, secrets.ErrSealed
}

// Unreadable tells whether the site lacks secrets of a release that it has: they are sealed to another key than its own, because it has enrolled anew since,
// or the hub could not open them when it was asked.
func Unreadable(who Identity, d *wire.Desired, read func(wire.Digest) ([]byte, error)) bool {
	id, ok := who.Identity()
	if !ok {
		return false
	}
	opened := false
	for _, a := range d.Apps {
		switch {
		case len(a.Secrets) == 0:
			data, err := read(a.Bundle)
			if err != nil {
				continue // without the bundle they are of no use
			}
			if b, err := secrets.InBundle(data); err == nil && b != nil {
				return true
			}
		case !opened: // they are sealed together
			opened = true
			if _, err := secrets.Unseal(a.Secrets, id.Seal, id.Site, a.Bundle); errors.Is(err, secrets.ErrSealed) {
				return true
			}
		}
	}
	return false
}

// redactedError says what went wrong without the secrets that the API may have quoted.
type redactedError struct {
	error
	hidden []secrets.Value
}

func (r redactedError) Error() string { return secrets.Redact(r.error.Error(), r.hidden) }
func (r redactedError) Unwrap() error { return r.error }

func Redacted(err error, hidden []secrets.Value) error {
	if err == nil || len(hidden) == 0 {
		return err
	}
	return redactedError{err, hidden}
}

func SealSecrets(who Identity, bundle wire.Digest, values []secrets.Value) ([]byte, error) {
	if len(values) == 0 {
		return nil, nil
	}
	id, _ := who.Identity()
	key, err := age.ParseX25519Identity(id.Seal)
	if err != nil {
		return nil, errors.New("the site's key for secrets is damaged")
	}
	return secrets.Seal(secrets.Document{Site: id.Site, Bundle: bundle, Values: values}, key.Recipient().String())
}
