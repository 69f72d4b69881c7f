package enrol

import (
	"crypto"
	"crypto/aes"
	"crypto/cipher"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/hkdf"
	"crypto/rand"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"time"

	"filippo.io/age"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/link/proof"
	"github.com/atollhq/atoll/internal/versioned"
)

// Identity is what a site has of its own for the hub. All servers of the site have the same; nobody else has it.
type Identity struct {
	Hub         string           `json:"hub"` // URL
	Site        string           `json:"site,omitempty"`
	Key         []byte           `json:"key"`                   // PKCS #8
	Seal        string           `json:"seal"`                  // age identity, to which the hub seals secrets
	Certificate []byte           `json:"certificate,omitempty"` // DER; none before the site is enrolled
	Keys        []wire.PublicKey `json:"keys,omitempty"`        // that sign desired states
	Roots       []byte           `json:"roots,omitempty"`       // the hub's own, PEM
	Token       string           `json:"token,omitempty"`       // hash of the one with which it came, or that it did not need
	// Next are the keys with which the site asks to be let in again, while the hub refuses these. They take their place when they are in.
	Next *Identity `json:"next,omitempty"`
	// FormerSeals are the Seal of earlier enrolments, newest first. The hub seals only the assigned release to a new key,
	// and the site may still run another or have to roll back to one.
	FormerSeals []string `json:"formerSeals,omitempty"`
	// Rekey is the ID of the site's last rekey before these keys were made.
	Rekey string `json:"rekey,omitempty"`
	// Successor replaces these keys after a later rekey, once the hub has accepted it.
	Successor *Identity `json:"successor,omitempty"`
	// Epoch is that of the site's last move, or 0. FormerHubs are the URLs that the site has moved from. A server whose
	// settings name one of them follows Hub.
	Epoch      int64    `json:"epoch,omitempty"`
	FormerHubs []string `json:"formerHubs,omitempty"`
}

const maxFormerSeals = 4

const identityFormat versioned.Format = 2

// NewIdentity makes the keys.
func NewIdentity(hub string) (Identity, error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return Identity{}, fmt.Errorf("make the key of this site: %w", err)
	}
	der, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		return Identity{}, fmt.Errorf("make the key of this site: %w", err)
	}
	seal, err := age.GenerateX25519Identity()
	if err != nil {
		return Identity{}, fmt.Errorf("make the key of this site: %w", err)
	}
	return Identity{Hub: hub, Key: der, Seal: seal.String()}, nil
}

// Enrolled tells whether the hub has certified the key.
func (i Identity) Enrolled() bool { return len(i.Certificate) > 0 && i.Site != "" }

// Signer is the private key.
func (i Identity) Signer() (crypto.Signer, error) {
	key, err := x509.ParsePKCS8PrivateKey(i.Key)
	if err != nil {
		return nil, fmt.Errorf("read the key of this site: %w", err)
	}
	signer, ok := key.(crypto.Signer)
	if !ok {
		return nil, errors.New("read the key of this site: it cannot sign")
	}
	return signer, nil
}

// Recipient is the public part of Seal.
func (i Identity) Recipient() (string, error) {
	seal, err := age.ParseX25519Identity(i.Seal)
	if err != nil {
		return "", fmt.Errorf("read the key for secrets of this site: %w", err)
	}
	return seal.Recipient().String(), nil
}

// TLS is the identity as a TLS client shows it.
func (i Identity) TLS() (tls.Certificate, error) {
	if !i.Enrolled() {
		return tls.Certificate{}, errors.New("this site has not enrolled at the hub yet")
	}
	key, err := i.Signer()
	return tls.Certificate{Certificate: [][]byte{i.Certificate}, PrivateKey: key}, err
}

// Trust is how the site knows its hub: by what it was given at its start (PEM; empty: the authorities of the machine), and by the hub's own authority. The
// first is what a balancer before the hub shows, and the second goes on when that is gone.
func (i Identity) Trust(given []byte) (*tls.Config, error) { return proof.Trust(i.Hub, i.Roots, given) }

// TrustAlso is Trust with further CAs, PEM. An empty extra adds none.
func (i Identity) TrustAlso(given, extra []byte) (*tls.Config, error) {
	if len(extra) == 0 {
		return i.Trust(given)
	}
	return proof.Trust(i.Hub, i.Roots, given, withoutRetired(extra, i.Roots))
}

// Leaf is the certificate.
func (i Identity) Leaf() (*x509.Certificate, error) {
	cert, err := x509.ParseCertificate(i.Certificate)
	if err != nil {
		return nil, fmt.Errorf("read the certificate of this site: %w", err)
	}
	return cert, nil
}

// renewAt is when to ask for a new certificate: when a third of its life is left, some sites earlier than others.
func (i Identity) renewAt() time.Time {
	cert, err := i.Leaf()
	if err != nil {
		return time.Time{}
	}
	sum := sha256.Sum256(i.Certificate)
	jitter := RenewBefore / 10 / (1 << 16) * time.Duration(int(sum[0])<<8|int(sum[1])) // divided first: the product would overflow
	return cert.NotAfter.Add(-RenewBefore - jitter)
}

// parseIdentity reads what is on disk or was shared.
func parseIdentity(data []byte) (Identity, error) {
	if err := identityFormat.Check("the identity of this site", data); err != nil {
		return Identity{}, err
	}
	var i Identity
	if err := wire.Unmarshal(data, &i); err != nil {
		return Identity{}, fmt.Errorf("read the identity of this site: %w", err)
	}
	if _, err := i.Signer(); err != nil {
		return Identity{}, err
	}
	if i.Enrolled() {
		if _, err := i.Leaf(); err != nil {
			return Identity{}, err
		}
	}
	if i.Next != nil {
		if _, err := i.Next.Signer(); err != nil {
			return Identity{}, err
		}
	}
	return i, nil
}

// wrapper encrypts the identity for the site's datastore, whose snapshots and backups travel.
type wrapper struct{ aead cipher.AEAD }

func newWrapper(secret []byte) (wrapper, error) {
	key, err := hkdf.Key(sha256.New, secret, nil, "atoll hub identity 1", 32)
	if err != nil {
		return wrapper{}, err
	}
	block, err := aes.NewCipher(key)
	if err != nil {
		return wrapper{}, err
	}
	aead, err := cipher.NewGCM(block)
	return wrapper{aead}, err
}

func (w wrapper) seal(i Identity) ([]byte, error) {
	plain, err := i.format().Marshal(i)
	if err != nil {
		return nil, err
	}
	nonce := make([]byte, w.aead.NonceSize())
	_, _ = rand.Read(nonce)
	return w.aead.Seal(nonce, nonce, plain, nil), nil
}

func (w wrapper) open(data []byte) (Identity, error) {
	if len(data) < w.aead.NonceSize() {
		return Identity{}, errors.New("the shared identity of this site is damaged")
	}
	plain, err := w.aead.Open(nil, data[:w.aead.NonceSize()], data[w.aead.NonceSize():], nil)
	if err != nil {
		return Identity{}, errors.New("the shared identity of this site is damaged, or of another site token")
	}
	return parseIdentity(plain)
}
