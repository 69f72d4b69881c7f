package secrets

import (
	"crypto/hkdf"
	"crypto/sha256"
	"fmt"
)

// Derive returns a 32-byte key for another purpose from each key of the ring, the current one first. Derived keys
// need no storage: the ring already reaches every replica and every backup.
func (k *Keyring) Derive(purpose string) (keys [][]byte, err error) {
	for _, id := range k.identities {
		key, err := hkdf.Key(sha256.New, []byte(id.String()), nil, purpose, 32)
		if err != nil {
			return nil, fmt.Errorf("derive the key for %s: %w", purpose, err)
		}
		keys = append(keys, key)
	}
	return keys, nil
}
