package enrol

import (
	"bytes"
	"crypto/sha256"
	"crypto/x509"
	"encoding/pem"
	"slices"
)

const (
	// retiredBlock, among a hub's CAs, holds the SHA-256 of the public key of a former CA. Older sites ignore such a PEM
	// block but store it with the CAs, so it takes effect when they are upgraded.
	retiredBlock = "ATOLL RETIRED CA"
	// queryPin asks wire.PathTrust for the CAs with that Pin, while a hub has two sets.
	queryPin = "pin"
)

func encodeRetired(cas []*x509.Certificate) (text []byte) {
	for _, ca := range cas {
		sum := sha256.Sum256(ca.RawSubjectPublicKeyInfo)
		text = append(text, pem.EncodeToMemory(&pem.Block{Type: retiredBlock, Bytes: sum[:]})...)
	}
	return text
}

// withoutRetired returns the CAs of given that the hub's own do not name as retired. Without this, a hub-ca-file from
// the installation would let the holder of a replaced key pose as the hub for good. If none is left, the result is own,
// because an empty set stands for the machine's CAs.
func withoutRetired(given, own []byte) []byte {
	if len(given) == 0 || !bytes.Contains(own, []byte(retiredBlock)) {
		return given
	}
	var retired []string
	for block, rest := pem.Decode(own); block != nil; block, rest = pem.Decode(rest) {
		if block.Type == retiredBlock {
			retired = append(retired, string(block.Bytes))
		}
	}
	var kept []byte
	for block, rest := pem.Decode(given); block != nil; block, rest = pem.Decode(rest) {
		cert, err := x509.ParseCertificate(block.Bytes)
		if err != nil {
			continue
		}
		if sum := sha256.Sum256(cert.RawSubjectPublicKeyInfo); !slices.Contains(retired, string(sum[:])) {
			kept = append(kept, pem.EncodeToMemory(block)...)
		}
	}
	if kept == nil {
		return own
	}
	return kept
}

// hasNewerHubKeys reports whether other is this identity before a change of the hub's keys, as when other comes from a
// snapshot. The hub may no longer accept other, nor other the hub.
func (i Identity) hasNewerHubKeys(other Identity) bool {
	if bytes.Equal(i.Certificate, other.Certificate) || !bytes.Equal(i.Key, other.Key) || i.Hub != other.Hub {
		return false
	}
	mine, err := i.Leaf()
	theirs, theirErr := other.Leaf()
	return err == nil && theirErr == nil && markOf(mine) != "" && markOf(mine) != markOf(theirs) && mine.NotBefore.After(theirs.NotBefore)
}
