package secrets

import (
	"crypto/hkdf"
	"crypto/sha256"
	"fmt"
	"strings"

	"filippo.io/age"
)

// teamPurpose is part of the stored format: another text would give every team another key.
const teamPurpose = "atoll team secrets v1 "

// ForTeam returns a team's keys, one derived from each key of the ring, so that they need no storage and follow a rekey.
// sops binds ciphertext to its YAML path but not to a namespace, so with a shared key a team could deploy a copy of
// another's Secret and read it. The platform's ring, for the team "", is k itself.
func (k *Keyring) ForTeam(team string) *Keyring {
	if team == "" {
		return k
	}
	ring := &Keyring{team: team}
	for _, id := range k.identities {
		derived, err := deriveIdentity(id, teamPurpose+team)
		if err != nil { // any 32 bytes are an X25519 key
			panic(fmt.Sprintf("derive the key of team %s: %v", team, err))
		}
		ring.identities = append(ring.identities, derived)
	}
	return ring
}

// command returns the subcommand of `atoll fleet secret` that uses this ring's key.
func (k *Keyring) command(verb string) string {
	if k.team == "" {
		return "atoll fleet secret " + verb
	}
	return "atoll fleet secret " + verb + " --team " + k.team
}

func deriveIdentity(from *age.X25519Identity, purpose string) (*age.X25519Identity, error) {
	scalar, err := hkdf.Key(sha256.New, []byte(from.String()), nil, purpose, 32)
	if err != nil {
		return nil, err
	}
	return age.ParseX25519Identity(strings.ToUpper(bech32("age-secret-key-", scalar)))
}

// bech32 encodes data as BIP 173 describes. age makes an identity only from this text, and keeps its encoder internal.
func bech32(prefix string, data []byte) string {
	const alphabet, checksumLength = "qpzry9x8gf2tvdw0s3jn54khce6mua7l", 6
	words := make([]byte, (len(data)*8+4)/5+checksumLength)
	for bit := range len(data) * 8 {
		words[bit/5] |= (data[bit/8] >> (7 - bit%8) & 1) << (4 - bit%5)
	}
	checked := make([]byte, 2*len(prefix)+1)
	for i, c := range []byte(prefix) {
		checked[i], checked[len(prefix)+1+i] = c>>5, c&31
	}
	sum := uint32(1)
	for _, word := range append(checked, words...) {
		top := sum >> 25
		sum = (sum&0x1ffffff)<<5 ^ uint32(word)
		for i, generator := range [...]uint32{0x3b6a57b2, 0x26508e6d, 0x1ea119fa, 0x3d4233dd, 0x2a1462b3} {
			sum ^= generator * (top >> i & 1)
		}
	}
	for i := range checksumLength {
		words[len(words)-1-i] = byte((sum ^ 1) >> (5 * i) & 31)
	}
	for i, word := range words {
		words[i] = alphabet[word]
	}
	return prefix + "1" + string(words)
}
