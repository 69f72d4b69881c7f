package gateway

import (
	"crypto/ed25519"

	"github.com/atollhq/atoll/internal/contract/diskkey"
)

// diskIdentity is the hub's identity for disk shares. During a rekey of the hub, nodes get the ID of the new key, and a
// node that was switched off meanwhile still has an envelope for the old one.
type diskIdentity struct {
	ID  diskkey.ID
	all []diskkey.Identity
}

func (g *Gateway) diskIdentity() (d diskIdentity, err error) {
	keys := g.cfg.DiskKeys
	if len(keys) == 0 {
		keys = []ed25519.PrivateKey{g.cfg.SigningKeys.Current()}
	}
	for _, key := range keys {
		identity, err := diskkey.NewIdentity(key.Seed())
		if err != nil {
			return d, err
		}
		d.all = append(d.all, identity)
	}
	d.ID = d.all[0].ID
	return d, nil
}

// Answer is diskkey.Identity.Answer with the identity that the envelope is for.
func (d diskIdentity) Answer(request diskkey.Request) (answer []byte, err error) {
	for _, identity := range d.all {
		if answer, err = identity.Answer(request); err == nil {
			break
		}
	}
	return answer, err
}
