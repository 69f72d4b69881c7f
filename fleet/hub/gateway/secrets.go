package gateway

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"sync"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/hub/sites"
	"github.com/atollhq/atoll/fleet/link/content"
	"github.com/atollhq/atoll/fleet/link/enrol"
	"github.com/atollhq/atoll/fleet/secrets"
)

// vault decrypts the secrets in bundles and variables. Plain text stays in memory.
type vault struct {
	keys      *secrets.Keyring
	variables *secrets.VariableOpener
	read      func(wire.Digest) ([]byte, error)

	mu    sync.Mutex
	known map[wire.Digest]bundleSecrets
}

// bundleSecrets is zero for a bundle without secrets.
type bundleSecrets struct {
	values      []secrets.Value
	variables   []string    // the secret ones
	fingerprint wire.Digest // see secrets.Fingerprint
}

func (s bundleSecrets) none() bool { return len(s.values)+len(s.variables) == 0 }

const maxCachedBundles = 4096

func newVault(keys *secrets.Keyring, read func(wire.Digest) ([]byte, error)) *vault {
	return &vault{keys: keys, variables: keys.Variables(), read: read, known: map[wire.Digest]bundleSecrets{}}
}

// errTransient marks a failure that a retry may fix.
var errTransient = errors.New("the bundle cannot be read now")

// secretsOf returns the secrets of a bundle. Errors: errTransient.
func (v *vault) secretsOf(digest wire.Digest) (bundleSecrets, error) {
	v.mu.Lock()
	found, ok := v.known[digest]
	v.mu.Unlock()
	if ok {
		return found, nil
	}
	found, err := v.open(digest)
	if err != nil {
		return bundleSecrets{}, err
	}
	v.mu.Lock()
	defer v.mu.Unlock()
	if len(v.known) >= maxCachedBundles {
		clear(v.known)
	}
	v.known[digest] = found
	return found, nil
}

// valuesFor returns all that a site gets for an app: the secrets of the bundle, and its own. Errors: errTransient.
func (v *vault) valuesFor(site string, a wire.App) ([]secrets.Value, error) {
	found, err := v.secretsOf(a.Bundle)
	if err != nil || len(found.variables) == 0 {
		return found.values, err
	}
	own, err := v.variables.OpenApp(site, a, found.variables)
	if err != nil {
		return nil, err
	}
	return slices.Concat(found.values, own), nil
}

func (v *vault) open(digest wire.Digest) (bundleSecrets, error) {
	data, err := v.read(digest)
	if err != nil {
		if !errors.Is(err, content.ErrNotFound) && !errors.Is(err, content.ErrDamaged) {
			err = fmt.Errorf("%w: %w", errTransient, err)
		}
		return bundleSecrets{}, err
	}
	b, err := secrets.InBundle(data)
	if err != nil || b == nil {
		return bundleSecrets{}, err
	}
	found := bundleSecrets{variables: b.SecretVariables()}
	keys := v.keys.ForTeam(b.Team)
	for i, o := range secrets.Documents(b) {
		if !secrets.IsEncrypted(o) {
			continue
		}
		values, err := keys.Open(o)
		if err != nil {
			return bundleSecrets{}, fmt.Errorf("object %d: %w", i+1, err)
		}
		for _, one := range values {
			one.Object = i
			found.values = append(found.values, one)
		}
	}
	found.fingerprint, err = secrets.Fingerprint(b)
	return found, err
}

// sealSecrets adds each app's secrets to the desired state, encrypted for that site. An app whose secrets cannot be
// decrypted goes without them and reports that; the site's other apps are unaffected. Sealed secrets are stored and
// used again for as long as the bundle, its secret variables and the site's key stay the same.
func (g *Gateway) sealSecrets(ctx context.Context, state sites.State, d *wire.Desired, w *workspace) error {
	recipient := ""
	var unused map[sites.SealedKey][]byte
	changes := map[sites.SealedKey][]byte{}
	for i := range d.Apps {
		a := &d.Apps[i]
		values, err := g.vault.valuesFor(d.Site, *a)
		if errors.Is(err, errTransient) {
			return fmt.Errorf("app %s: %w", a.Name, err) // the site retries within minutes
		}
		if err != nil {
			g.cfg.Log.Error("the secrets of an app cannot be opened", "app", a.Name, "site", d.Site, "err", err)
			continue
		}
		if len(values) == 0 {
			continue
		}
		if unused == nil {
			if recipient, err = w.readSealed(ctx, state); err != nil {
				return err
			}
			unused = w.sealed.Stored
		}
		// The row is named after the app, so that a release overwrites it in place. Its value begins with what it is for.
		key, sealedFor := fingerprint("app", a.Name), fingerprint(recipient, ciphertextsOf(*a, values))
		stored, current := bytes.CutPrefix(unused[key], sealedFor[:])
		delete(unused, key)
		if current {
			a.Secrets = stored
			continue
		}
		if a.Secrets, err = secrets.Seal(secrets.Document{Site: d.Site, Bundle: a.Bundle, Values: values}, recipient); err != nil {
			g.cfg.Log.Error("the secrets of an app cannot be sealed", "app", a.Name, "site", d.Site, "err", err)
			continue
		}
		changes[key] = slices.Concat(sealedFor[:], a.Secrets)
	}
	for key := range unused {
		changes[key] = nil
	}
	w.changes = changes
	return nil
}

// ciphertextsOf is equal for two assignments of an app whose values are equal, and reveals none of them.
func ciphertextsOf(a wire.App, values []secrets.Value) string {
	text := string(a.Bundle)
	for _, v := range values {
		if name := v.Variable(); name != "" {
			text += fmt.Sprint("\n", a.Variables[name])
		}
	}
	return text
}

// readSealed reads a site's stored secrets into the workspace, and returns the site's public key for secrets.
func (w *workspace) readSealed(ctx context.Context, state sites.State) (recipient string, err error) {
	if err := state.ReadSealed(ctx, &w.sealed); err != nil {
		return "", err
	}
	var site enrol.Site
	if err := json.Unmarshal(w.sealed.Enrolment, &site); err != nil {
		return "", fmt.Errorf("read the enrolment of site %s: %w", state.Site.Name, err)
	}
	return site.Seal, nil
}

func fingerprint(a, b string) sites.SealedKey {
	sum := sha256.Sum256(append(append(append(make([]byte, 0, 160), a...), '\n'), b...))
	return sites.SealedKey(sum[:])
}
