package unlock

import (
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha512"
	"crypto/subtle"
	"encoding/hex"
	"errors"
	"strings"

	"golang.org/x/crypto/chacha20poly1305"

	"github.com/atollhq/atoll/internal/contract/diskkey"
)

// key is fscrypt's master key.
type key [64]byte

// seed is the half of the key that the TPM seals. The seed is derived, so that a node keeps its identity towards its
// peers when its disk moves to another TPM.
type seed []byte

func derive(secret []byte, purpose string) []byte {
	mac := hmac.New(sha512.New, secret)
	_, _ = mac.Write([]byte("atoll disk v1 " + purpose)) // never fails
	return mac.Sum(nil)
}

func (k key) seed() seed { return derive(k[:], "seed") }

// share is the other half of the key.
func (k key) share() []byte {
	share := derive(k.seed(), "pad")
	subtle.XORBytes(share, share, k[:])
	return share
}

// join returns the key, if share belongs to this seed.
func (s seed) join(share []byte) (k key, ok bool) {
	subtle.XORBytes(k[:], derive(s, "pad"), share)
	return k, hmac.Equal(k.seed(), s)
}

func (s seed) encrypt(text []byte) ([]byte, error) {
	aead, err := chacha20poly1305.NewX(derive(s, "record")[:chacha20poly1305.KeySize])
	if err != nil {
		return nil, err
	}
	nonce := make([]byte, aead.NonceSize())
	_, _ = rand.Read(nonce) // never fails
	return aead.Seal(nonce, nonce, text, nil), nil
}

func (s seed) decrypt(data []byte) ([]byte, error) {
	aead, err := chacha20poly1305.NewX(derive(s, "record")[:chacha20poly1305.KeySize])
	if err != nil {
		return nil, err
	}
	if len(data) < aead.NonceSize() {
		return nil, errors.New("the encrypted record is truncated")
	}
	return aead.Open(nil, data[:aead.NonceSize()], data[aead.NonceSize():], nil)
}

const keyPrefix = diskkey.KeyPrefix

func (k key) text() []byte { return []byte(keyPrefix + hex.EncodeToString(k[:]) + "\n") }

func parseKey(text []byte) (k key, ok bool) {
	digits, ok := strings.CutPrefix(strings.TrimSpace(string(text)), keyPrefix)
	raw, err := hex.DecodeString(digits)
	if !ok || err != nil || len(raw) != len(k) {
		return k, false
	}
	return key(raw), true
}
