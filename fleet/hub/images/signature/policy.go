// Package signature verifies cosign signatures that were made with a key.
//
// It reads both the Sigstore bundle of cosign 3 and the older sha256-HEX.sig tag, from the image's own repository. It
// uses no transparency log and no certificates, so keyless signatures are not accepted.
package signature

import (
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rsa"
	"crypto/sha256"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/distribution/reference"

	"github.com/atollhq/atoll/fleet/api/wire"
)

// exemptKey is the key of a policy's Secret that lists the repositories whose images need no signature.
const exemptKey = "unsigned"

// Policy says which images need a signature, and by which keys. The zero value requires nothing.
//
// Once there is a key, every image needs a signature unless it is exempt. A list of protected repositories would not
// bind a pusher, who can name another repository.
type Policy struct {
	keys   []key
	exempt []string
}

type key struct {
	id     string // a digest of the key, which stays the same when its file is renamed
	public crypto.PublicKey
}

// Add reads the data of one Secret: public keys in PEM under names that end in .pub, and exempt repositories.
func (p *Policy) Add(data map[string][]byte) error {
	before := len(p.keys)
	for _, name := range slices.Sorted(maps.Keys(data)) {
		switch {
		case name == exemptKey:
			for _, prefix := range strings.Fields(string(data[name])) {
				prefix = strings.TrimSuffix(prefix, "/")
				if named, err := reference.ParseNormalizedNamed(prefix + "/a/a"); err != nil || named.Name() != prefix+"/a/a" {
					return fmt.Errorf("%s: %q is not a registry or a full repository name, as docker.io/library/nginx",
						name, prefix)
				}
				p.exempt = append(p.exempt, prefix)
			}
		case strings.HasSuffix(name, ".pub"):
			k, err := parseKey(data[name])
			if err != nil {
				return fmt.Errorf("%s: %w", name, err)
			}
			p.keys = append(p.keys, k)
		default:
			return fmt.Errorf("the key %q is neither %s nor a name that ends in .pub", name, exemptKey)
		}
	}
	if len(p.keys) == before {
		return errors.New("it has no public key")
	}
	return nil
}

func parseKey(text []byte) (key, error) {
	block, rest := pem.Decode(text)
	if block == nil || block.Type != "PUBLIC KEY" || strings.Contains(string(rest), "-----BEGIN") {
		return key{}, errors.New("must be one PUBLIC KEY in PEM, as cosign.pub is")
	}
	public, err := x509.ParsePKIXPublicKey(block.Bytes)
	if err != nil {
		return key{}, err
	}
	ec, isEC := public.(*ecdsa.PublicKey)
	if _, isRSA := public.(*rsa.PublicKey); !isRSA && (!isEC || ec.Curve != elliptic.P256()) {
		return key{}, errors.New("must be an ECDSA P-256 or an RSA key")
	}
	return key{id: wire.DigestOf(block.Bytes).Short(), public: public}, nil
}

func (k key) signed(message, signature []byte) bool {
	sum := sha256.Sum256(message)
	switch public := k.public.(type) {
	case *ecdsa.PublicKey:
		return ecdsa.VerifyASN1(public, sum[:], signature)
	case *rsa.PublicKey:
		return rsa.VerifyPKCS1v15(public, crypto.SHA256, sum[:], signature) == nil
	}
	return false
}

// Requires reports whether an image needs a signature.
func (p *Policy) Requires(image string) bool {
	named, err := reference.ParseNormalizedNamed(image)
	return len(p.keys) > 0 && (err != nil || !slices.ContainsFunc(p.exempt, func(prefix string) bool {
		return strings.HasPrefix(named.Name()+"/", prefix+"/")
	}))
}

// Trusts reports whether a key that Verify has returned is still one of the policy's.
func (p *Policy) Trusts(keyID string) bool {
	return slices.ContainsFunc(p.keys, func(k key) bool { return k.id == keyID })
}
