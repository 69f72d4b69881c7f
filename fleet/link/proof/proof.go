// Package proof shows that whoever talks has the key of a certificate, where TLS does not show it: behind a balancer that ends the
// connection, and when the certificate has expired. The hub gives a nonce, the site signs it. In the other direction Trust is how a site
// knows its hub.
package proof

import (
	"crypto"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"crypto/x509"
	"encoding/base64"
	"encoding/binary"
	"errors"
	"sync"
	"time"
)

// Nonces makes values that a site signs to prove that it is there now, and takes each once. They need no memory until they are used.
// Several hubs behind one balancer share the key; then a nonce may be used once at each.
type Nonces struct {
	key []byte
	now func() time.Time

	mu   sync.Mutex
	used map[string]time.Time
}

const (
	nonceFor  = time.Minute
	nonceSize = 8 + 16 // time, chance
	maxUsed   = 100_000
)

// NewNonces returns nonces under a key; a new one when it is empty.
func NewNonces(key []byte) *Nonces {
	if len(key) == 0 {
		key = make([]byte, 32)
		_, _ = rand.Read(key)
	}
	return &Nonces{key: key, now: time.Now, used: map[string]time.Time{}}
}

// New returns a nonce.
func (n *Nonces) New() string {
	raw := make([]byte, nonceSize)
	binary.BigEndian.PutUint64(raw, uint64(n.now().UnixNano())) //nolint:gosec // after 1970
	_, _ = rand.Read(raw[8:])
	return base64.RawURLEncoding.EncodeToString(append(raw, n.mac(raw)...))
}

func (n *Nonces) mac(raw []byte) []byte {
	m := hmac.New(sha256.New, n.key)
	m.Write(raw)
	return m.Sum(nil)[:16]
}

// Take tells whether a nonce is one of ours, fresh, and was not taken before.
func (n *Nonces) Take(nonce string) bool {
	raw, err := base64.RawURLEncoding.DecodeString(nonce)
	if err != nil || len(raw) != nonceSize+16 || !hmac.Equal(raw[nonceSize:], n.mac(raw[:nonceSize])) {
		return false
	}
	now := n.now()
	made := time.Unix(0, int64(binary.BigEndian.Uint64(raw))) //nolint:gosec // ours
	if age := now.Sub(made); age < -time.Second || age > nonceFor {
		return false
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	if _, was := n.used[nonce]; was {
		return false
	}
	if len(n.used) >= maxUsed {
		for k, at := range n.used {
			if now.Sub(at) > nonceFor {
				delete(n.used, k)
			}
		}
		if len(n.used) >= maxUsed {
			return false
		}
	}
	n.used[nonce] = made
	return true
}

// Sign signs text with the key of a site.
func Sign(key crypto.Signer, text []byte) ([]byte, error) {
	if _, ok := key.Public().(ed25519.PublicKey); ok {
		return key.Sign(rand.Reader, text, crypto.Hash(0))
	}
	sum := sha256.Sum256(text)
	return key.Sign(rand.Reader, sum[:], crypto.SHA256)
}

// Verify checks a signature by the key of a certificate.
func Verify(cert *x509.Certificate, text, signature []byte) error {
	sum := sha256.Sum256(text)
	switch key := cert.PublicKey.(type) {
	case *ecdsa.PublicKey:
		if ecdsa.VerifyASN1(key, sum[:], signature) {
			return nil
		}
	case ed25519.PublicKey:
		if ed25519.Verify(key, text, signature) {
			return nil
		}
	}
	return errors.New("the signature does not fit the certificate")
}
