package regionlink

import (
	"crypto/ed25519"
	"encoding/base64"
	"testing"

	"github.com/atollhq/atoll/internal/checktest"
	"github.com/atollhq/atoll/internal/releasedtest"
)

func TestTokenOfARelease(t *testing.T) {
	token := checktest.Must(ParseToken(string(releasedtest.Read(t, "806ea0a9/cli/region-token"))))
	atParent := checktest.Must(base64.StdEncoding.DecodeString(string(releasedtest.Read(t, "806ea0a9/cli/region-key"))))
	if token.Region != "north" || len(token.roots) == 0 || !ed25519.PublicKey(atParent).Equal(token.key.Public()) {
		t.Errorf("the token is of the region %q, with the key %x", token.Region, token.key.Public())
	}
}
