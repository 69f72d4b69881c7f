package wire

import (
	"bytes"
	"crypto/ed25519"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
)

// Envelope carries a signed document.
type Envelope struct {
	Payload   []byte `json:"payload"`
	Signature []byte `json:"signature"`
	KeyID     string `json:"keyID"`
}

// PublicKey is a key of the hub that sites pin.
type PublicKey struct {
	ID  string `json:"id"`
	Key []byte `json:"key"` // ed25519
}

// MaxPublicKeys is how many keys a site pins: the one in use and the next.
const MaxPublicKeys = 2

// ErrSignature is returned for a document that no pinned key has signed.
var ErrSignature = errors.New("not signed by a key of this hub")

// What is signed begins with what it is, so that no document passes for another.
const desiredContext = "atoll desired 1\n"

// KeyID names a public key.
func KeyID(key ed25519.PublicKey) string {
	sum := sha256.Sum256(append([]byte("atoll hub key 1\n"), key...))
	return hex.EncodeToString(sum[:6])
}

// NamePublicKey returns a key as sites pin it.
func NamePublicKey(key ed25519.PublicKey) PublicKey {
	return PublicKey{ID: KeyID(key), Key: bytes.Clone(key)}
}

// SealDesired signs d.
func SealDesired(d *Desired, key ed25519.PrivateKey) (Envelope, error) {
	signed := bytes.NewBufferString(desiredContext)
	if err := json.NewEncoder(signed).Encode(d); err != nil { // as Marshal, without a second copy
		return Envelope{}, fmt.Errorf("write the desired state of %s: %w", d.Site, err)
	}
	signed.Truncate(signed.Len() - len("\n"))
	return Envelope{
		Payload: signed.Bytes()[len(desiredContext):], Signature: ed25519.Sign(key, signed.Bytes()),
		KeyID: KeyID(key.Public().(ed25519.PublicKey)),
	}, nil
}

// VerifyDesired is OpenDesired for a caller that has encoded the payload itself. Errors: ErrSignature.
func VerifyDesired(e Envelope, keys []PublicKey) error { return e.verify(keys, desiredContext) }

func (e Envelope) verify(keys []PublicKey, context string) error {
	if !e.signedBy(keys, context) {
		return ErrSignature
	}
	if len(e.Payload) > MaxDesired {
		return errors.New("desired state is too long")
	}
	return nil
}

// OpenDesired checks the signature and reads the document. Errors: ErrSignature.
func OpenDesired(e Envelope, keys []PublicKey, site string) (*Desired, error) {
	if err := VerifyDesired(e, keys); err != nil {
		return nil, err
	}
	var d Desired
	if err := Unmarshal(e.Payload, &d); err != nil {
		return nil, fmt.Errorf("read the desired state: %w", err)
	}
	return &d, d.Check(site)
}

func (e Envelope) signedBy(keys []PublicKey, context string) bool {
	signed := append([]byte(context), e.Payload...)
	for _, k := range keys {
		if k.ID == e.KeyID && len(k.Key) == ed25519.PublicKeySize && len(e.Signature) == ed25519.SignatureSize &&
			ed25519.Verify(k.Key, signed, e.Signature) {
			return true
		}
	}
	return false
}
