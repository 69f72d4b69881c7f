package hub

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"sync"

	"k8s.io/apiserver/pkg/authentication/user"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/content"
	"github.com/atollhq/atoll/fleet/hub/internal/httpjson"
	"github.com/atollhq/atoll/fleet/secrets"
)

// vault opens the secrets in bundles and seals them to sites. Clear text is in memory alone.
type vault struct {
	keys *secrets.Keyring
	read func(wire.Digest) ([]byte, error)

	mu    sync.Mutex
	known map[wire.Digest][]secrets.Value // nil: the bundle has none
}

// mostVaulted bounds how many bundles are remembered.
const mostVaulted = 4096

func newVault(keys *secrets.Keyring, read func(wire.Digest) ([]byte, error)) *vault {
	return &vault{keys: keys, read: read, known: map[wire.Digest][]secrets.Value{}}
}

// errNotNow is returned when it may help to ask again.
var errNotNow = errors.New("the bundle cannot be read now")

// values returns the secrets of a bundle. Errors: errNotNow.
func (v *vault) values(digest wire.Digest) ([]secrets.Value, error) {
	v.mu.Lock()
	values, ok := v.known[digest]
	v.mu.Unlock()
	if ok {
		return values, nil
	}
	values, err := v.open(digest)
	if err != nil {
		return nil, err
	}
	v.mu.Lock()
	defer v.mu.Unlock()
	if len(v.known) >= mostVaulted {
		clear(v.known)
	}
	v.known[digest] = values
	return values, nil
}

func (v *vault) open(digest wire.Digest) ([]secrets.Value, error) {
	data, err := v.read(digest)
	if err != nil {
		if !errors.Is(err, content.ErrNotFound) && !errors.Is(err, content.ErrDamaged) {
			err = fmt.Errorf("%w: %w", errNotNow, err)
		}
		return nil, err
	}
	b, err := secrets.InBundle(data)
	if err != nil || b == nil {
		return nil, err
	}
	var all []secrets.Value
	for i, o := range secrets.Documents(b) {
		if !secrets.IsEncrypted(o) {
			continue
		}
		values, err := v.keys.Open(o)
		if err != nil {
			return nil, fmt.Errorf("object %d: %w", i+1, err)
		}
		for _, one := range values {
			one.Object = i
			all = append(all, one)
		}
	}
	return all, nil
}

// sealSecrets adds the secrets of its apps to what a site is told, for this site's eyes alone. An app whose secrets cannot be opened goes without, and
// says so; the others of the site are none the worse.
func (p *parts) sealSecrets(ctx context.Context, d *wire.Desired) error {
	recipient := ""
	for i := range d.Apps {
		a := &d.Apps[i]
		values, err := p.vault.values(a.Bundle)
		if errors.Is(err, errNotNow) {
			return fmt.Errorf("app %s: %w", a.Name, err) // the site asks again within minutes
		}
		if err != nil {
			p.log.Error("the secrets of an app cannot be opened", "app", a.Name, "site", d.Site, "err", err)
			continue
		}
		if len(values) == 0 {
			continue
		}
		if recipient == "" {
			site, err := enrolStore{p.sites}.Site(ctx, d.Site)
			if err != nil {
				return err
			}
			recipient = site.Seal
		}
		if a.Secrets, err = secrets.Seal(secrets.Document{Site: d.Site, Bundle: a.Bundle, Values: values}, recipient); err != nil {
			p.log.Error("the secrets of an app cannot be sealed", "app", a.Name, "site", d.Site, "err", err)
		}
	}
	return nil
}

func (p *parts) secretRoutes(mux *http.ServeMux) {
	mux.HandleFunc("GET /v1/secrets/recipient", p.gate.Require("get", "sources", func(w http.ResponseWriter, _ *http.Request, _ user.Info) {
		httpjson.Write(w, http.StatusOK, map[string]string{"recipient": p.vault.keys.Recipient()})
	}))
}
