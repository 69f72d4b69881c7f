package gateway

import (
	"context"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/hub/sites"
	"github.com/atollhq/atoll/fleet/secrets"
)

// sealJoined is seal for a site that accepts wire.Desired.JoinedSecrets. One encryption is cheaper than a stored
// ciphertext, so nothing is stored. Any failure is left to seal, which logs it and confines it to one app.
func (g *Gateway) sealJoined(ctx context.Context, state sites.State, d *wire.Desired, in *workspace) (wire.Envelope, error) {
	joined := secrets.Joined{Site: d.Site, Bundles: map[wire.Digest][]secrets.Value{}}
	for _, a := range d.Apps {
		values, err := g.vault.valuesFor(d.Site, a)
		if err != nil {
			return g.seal(ctx, state, d, in)
		}
		if len(values) > 0 {
			joined.Bundles[a.Bundle] = values
		}
	}
	if len(joined.Bundles) > 0 {
		recipient, err := in.readSealed(ctx, state)
		if err != nil {
			return wire.Envelope{}, err
		}
		if d.JoinedSecrets, err = secrets.SealJoined(joined, recipient); err != nil { // together they may be too large
			return g.seal(ctx, state, d, in)
		}
		in.changes = map[sites.SealedKey][]byte{}
		for key := range in.sealed.Stored { // from before the site's upgrade
			in.changes[key] = nil
		}
	}
	return wire.SealDesiredWith(&in.signed, d, g.cfg.SigningKeys.Current())
}
