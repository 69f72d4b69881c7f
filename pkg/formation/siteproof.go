package formation

import (
	"crypto/hmac"
	"crypto/sha256"

	"github.com/atollhq/atoll/pkg/security/pki"
)

// The token of a site is on every box, and in the notes of whoever set them up. So it is no reason to believe a box that says that the site goes on without
// this server, which then gives up all that it has. Only servers of the site have the keys of its authorities, also those that were put out since.

// siteProof is what a server of the site answers to a box that asks what it is; nil from one that has no keys. It is taken only over a connection on which asked
// has proven its own key, so nobody else can use it, now or later.
func (b *Box) siteProof(asker, asked string) []byte {
	key, err := pki.SiteKey(b.DataDir, "servers know each other")
	if err != nil {
		return nil
	}
	mac := hmac.New(sha256.New, key)
	mac.Write([]byte(asker + " asked " + asked)) // fingerprints have one length
	return mac.Sum(nil)
}

// isSiteProof tells whether the box that was asked is a server of the site of this one.
func (b *Box) isSiteProof(proof []byte, asker, asked string) bool {
	ours := b.siteProof(asker, asked)
	return ours != nil && hmac.Equal(proof, ours)
}
