package secrets

import (
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"

	"filippo.io/age"
	"filippo.io/age/armor"

	"github.com/atollhq/atoll/internal/remedy"
)

// maxShares is the most key groups that sops can make. It also bounds the work that one file causes.
const maxShares = 255

// wrappedKey is the data key of a file as sops stores it. With one key group each stanza holds the whole key. With
// several, each holds its group's Shamir share, and threshold shares give the key.
type wrappedKey struct {
	stanzas   []stanza
	threshold int
}

// stanza is a data key or a share, encrypted to one age recipient.
type stanza struct {
	recipient, enc string
}

// readWrappedKey reads the value of Field. Other ways than age to encrypt the key are passed over.
func readWrappedKey(field any) (wrappedKey, error) {
	meta, ok := field.(map[string]any)
	if !ok {
		return wrappedKey{}, errors.New("the field sops is no metadata of sops")
	}
	var w wrappedKey
	w.threshold, _ = strconv.Atoi(fmt.Sprint(meta["shamir_threshold"])) // absent with one key group
	groups, _ := meta["key_groups"].([]any)
	for _, group := range append([]any{meta}, groups...) {
		keys, _ := group.(map[string]any)
		list, _ := keys["age"].([]any)
		for _, item := range list {
			m, _ := item.(map[string]any)
			recipient, _ := m["recipient"].(string)
			enc, _ := m["enc"].(string)
			w.stanzas = append(w.stanzas, stanza{recipient, enc})
		}
	}
	return w, nil
}

// unwrap recovers a data key. Errors: ErrNotForHub.
func (k *Keyring) unwrap(w wrappedKey) ([]byte, error) {
	if len(w.stanzas) == 0 {
		return nil, errors.New("it is not encrypted with age")
	}
	var shares [][]byte
	for _, id := range k.identities {
		recipient := id.Recipient().String()
		own := slices.DeleteFunc(slices.Clone(w.stanzas), func(s stanza) bool { return s.recipient != recipient })
		for _, s := range own[:min(len(own), maxShares)] {
			secret, err := s.open(id)
			if err != nil {
				return nil, fmt.Errorf("its key cannot be opened: %w", err)
			}
			if len(secret) == keyBytes {
				return secret, nil
			}
			if !slices.ContainsFunc(shares, func(other []byte) bool { return other[keyBytes] == secret[keyBytes] }) {
				shares = append(shares, secret)
			}
		}
	}
	switch needed := max(w.threshold, 2); {
	case len(shares) == 0 && k.team != "":
		return nil, remedy.Wrap(fmt.Errorf("%w's key for team %s", ErrNotForHub, k.team),
			"encrypt the plain file with `%s FILE`, or with sops to the key that `%s` prints", k.command("encrypt"), k.command("recipient"))
	case len(shares) == 0:
		return nil, ErrNotForHub
	case len(shares) < needed:
		return nil, remedy.Wrap(fmt.Errorf("%w: it takes %d key groups to decrypt, and the hub's key is in %d", ErrNotForHub, needed, len(shares)),
			"add the key that `%s` prints to %d key groups in .sops.yaml, then run `sops updatekeys FILE`", k.command("recipient"), needed)
	}
	return combineShares(shares), nil
}

// open returns a data key, or a share, which is one byte longer.
func (s stanza) open(id age.Identity) ([]byte, error) {
	if len(s.enc) > maxStanza {
		return nil, errors.New("it is damaged")
	}
	r, err := age.Decrypt(armor.NewReader(strings.NewReader(s.enc)), id)
	if err != nil {
		return nil, err
	}
	secret, err := io.ReadAll(io.LimitReader(r, keyBytes+2))
	if err != nil || (len(secret) != keyBytes && len(secret) != keyBytes+1) {
		return nil, errors.New("it is damaged")
	}
	return secret, nil
}

// combineShares interpolates Shamir shares at zero, in the field of AES. A share is one y for each byte of the key,
// then its x; no two have the same x. sops' own package for this would bring its cloud SDKs into go.mod.
func combineShares(shares [][]byte) []byte {
	key := make([]byte, keyBytes)
	for i, share := range shares {
		numerator, denominator := byte(1), byte(1)
		for j, other := range shares {
			if i != j {
				numerator = fieldProduct(numerator, other[keyBytes])
				denominator = fieldProduct(denominator, other[keyBytes]^share[keyBytes])
			}
		}
		weight := numerator
		for range 254 { // the inverse of d is d to the 254th
			weight = fieldProduct(weight, denominator)
		}
		for n := range key {
			key[n] ^= fieldProduct(share[n], weight)
		}
	}
	return key
}

// fieldProduct multiplies in GF(256). It does not branch, because its operands are secret.
func fieldProduct(a, b byte) (product byte) {
	for range 8 {
		product ^= a * (b & 1)
		a, b = a<<1^0x1b*(a>>7), b>>1
	}
	return product
}
