// Package enrol gives sites their identity: tokens and a waiting room to get in, an authority that certifies keys, renewal, revocation.
//
// A site makes its own key; what goes to the hub is a request signed by it, and what comes back a certificate for 90 days. The hub remembers
// the hash of the key. A certificate is therefore not what makes a site known, its key is: an expired one of a known key may be renewed,
// however long the shop was closed, and a revoked key is out whatever its certificate says.
//
// A token names one site, or a group with a number of uses, and it expires. Only the hash of its secret is kept. The same key may show
// the same token again, because answers get lost; another key needs a use of its own, so that a stolen token of a single site is either
// the thief's, and the shop notices at once, or of no use to him.
//
// A token of a group is on every box that came with it, and lets in names that nobody has declared. So it ends when one of those sites is
// revoked: who shows it then waits for a person, and the sites that it has let in stay. A revoked name comes back with a token of its own
// alone, also when the site was deleted meanwhile.
//
// Clocks of sites are wrong by days. Certificates are valid from two days before they are issued, only the hub's clock decides what has
// expired, and nothing that a site says about time is believed.
package enrol

import (
	"crypto/sha256"
	"crypto/x509"
	"encoding/base32"
	"encoding/hex"
	"errors"
	"time"
)

// Lifetime of a site's certificate, and what is left of it when a site renews.
const (
	Lifetime    = 90 * 24 * time.Hour
	RenewBefore = Lifetime / 3
	backdated   = 48 * time.Hour
)

// Errors that callers decide on.
var (
	ErrNotFound = errors.New("not found")
	ErrExpired  = errors.New("the certificate has expired")
	ErrRevoked  = errors.New("the key of this site was revoked")
	ErrUnknown  = errors.New("the key is not that of a site of this hub")
	ErrToken    = errors.New("the token is not valid")
)

// organization marks certificates of sites.
const organization = "atoll:sites"

var coding = base32.NewEncoding("abcdefghijkmnpqrstuvwxyz23456789").WithPadding(base32.NoPadding) // no l and o, which look like 1 and 0

// KeyHash names a public key, as certificates and requests carry it.
func KeyHash(spki []byte) string {
	sum := sha256.Sum256(spki)
	return hex.EncodeToString(sum[:])
}

// KeyHashOf is KeyHash of a certificate.
func KeyHashOf(cert *x509.Certificate) string { return KeyHash(cert.RawSubjectPublicKeyInfo) }

// CodeOf is a short form of a key's hash for two people to compare, one in the shop and one at the hub.
func CodeOf(keyHash string) string {
	sum := sha256.Sum256([]byte("atoll code 1\n" + keyHash))
	text := coding.EncodeToString(sum[:5])
	return text[:4] + "-" + text[4:8]
}
