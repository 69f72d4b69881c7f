package signers_test

import (
	"encoding/base64"
	"strings"
	"testing"
	"time"

	"github.com/atollhq/atoll/fleet/git/signers"
)

// The OpenPGP library panics on some types of subpacket if they are empty.
func TestEmptyOpenPGPSubpacketsAreErrors(t *testing.T) {
	armored := func(kind string, body []byte) string {
		return "-----BEGIN PGP " + kind + "-----\n\n" + base64.StdEncoding.EncodeToString(body) + "\n-----END PGP " + kind + "-----\n"
	}
	for subpacket := range byte(128) {
		// A version 4 signature, EdDSA with SHA-256, that ends after its only hashed subpacket.
		signature := []byte{0xc2, 8, 4, 0, 22, 8, 0, 2, 1, subpacket}
		_, err := new(signers.List).Verify([]byte(armored("SIGNATURE", signature)), []byte(content), time.Now())
		if err == nil || !strings.Contains(err.Error(), "cannot be read") {
			t.Errorf("a signature with subpacket %d: %v", subpacket, err)
		}
		_, err = parse(armored("PUBLIC KEY BLOCK", signature))
		if err == nil || !strings.Contains(err.Error(), "cannot be read") {
			t.Errorf("a key with subpacket %d: %v", subpacket, err)
		}
	}
}
