package gateway

import (
	"context"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/hub/sites"
	"github.com/atollhq/atoll/fleet/secrets"
)

// patch returns the difference between a site's reported apps and its desired state, or nil. It has only the secrets
// that change. Unless some do, it needs no query and no encryption.
func (g *Gateway) patch(ctx context.Context, state sites.State, in *workspace) (*wire.Patch, error) {
	d, err := g.deliverable(ctx, state)
	if err != nil {
		return nil, err
	}
	partial := false
	patch, err := g.patcher.Make(in.reported, d, func() (env wire.Envelope, err error) {
		if partial, err = g.sealChanged(ctx, d, in.reported); err != nil {
			return env, err
		}
		if partial {
			return wire.SealPartialWith(&in.signed, d, g.cfg.SigningKeys.Current())
		}
		return wire.SealDesiredWith(&in.signed, d, g.cfg.SigningKeys.Current())
	})
	if patch != nil {
		patch.CarrySecrets = partial
	}
	return patch, err
}

// sealChanged adds the secrets that differ from those of the reported apps, which are parallel to d.Apps. partial
// reports that there are others. After an error the site fetches its desired state, and sealSecrets logs the cause.
func (g *Gateway) sealChanged(ctx context.Context, d *wire.Desired, reported []wire.AppStatus) (partial bool, err error) {
	recipient := ""
	for i := range d.Apps {
		a, before := &d.Apps[i], reported[i].Wanted
		if partial && a.Bundle == before {
			continue
		}
		now, err := g.vault.secretsOf(a.Bundle)
		if err != nil {
			return false, err
		}
		if now.none() {
			continue
		}
		if old, err := g.vault.secretsOf(before); err == nil && old.fingerprint == now.fingerprint {
			partial = true
			continue
		}
		if recipient == "" {
			site, err := g.Enrolled(ctx, d.Site)
			if err != nil {
				return false, err
			}
			recipient = site.Seal
		}
		values, err := g.vault.valuesFor(d.Site, *a)
		if err != nil {
			return false, err
		}
		a.Secrets, err = secrets.Seal(secrets.Document{Site: d.Site, Bundle: a.Bundle, Values: values}, recipient)
		if err != nil {
			return false, err
		}
	}
	return partial, nil
}
