package wire_test

import (
	"crypto/ed25519"
	"encoding/base64"
	"testing"

	"github.com/atollhq/atoll/fleet/api/wire"
)

// A round trip would not notice an edited context, after which deployed sites refuse every patch. Node.js computed the vector.
func TestSignatureOfAPartialDesired(t *testing.T) {
	const want = "bmkXYCFSXQ6wsH3Xlg00XwMSa5TbkfW3eV6O4JJ49CxrB1kUeJhSEdCX/+dIw5SrUw464z2xRIQKkAz+SzHWBQ=="
	d := &wire.Desired{Site: "shop-1", Generation: 3, Release: "r-000002", Commit: "0123abc"}
	env, err := wire.SealPartialWith(new([]byte), d, ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize)))
	if got := base64.StdEncoding.EncodeToString(env.Signature); err != nil || got != want {
		t.Errorf("the signature of %s is %s: %v", env.Payload, got, err)
	}
}
