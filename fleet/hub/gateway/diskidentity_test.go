package gateway

import (
	"crypto/ed25519"
	"testing"

	"github.com/atollhq/atoll/fleet/link/content"
	"github.com/atollhq/atoll/internal/checktest"
	"github.com/atollhq/atoll/internal/contract/diskkey"
)

func TestDiskSharesOpenThroughoutARekeyOfTheHub(t *testing.T) {
	old, next := checktest.Must(content.LoadKeys(t.TempDir())), checktest.Must(content.LoadKeys(t.TempDir()))
	identity := func(cfg Config) diskIdentity { return checktest.Must((&Gateway{cfg: cfg}).diskIdentity()) }
	before, after := identity(Config{SigningKeys: old}), identity(Config{SigningKeys: next})
	during := identity(Config{SigningKeys: next, DiskKeys: []ed25519.PrivateKey{next.Current(), old.Current()}})
	node := checktest.Must(diskkey.NewIdentity([]byte("a node")))
	opens := func(stored, asked diskIdentity) bool {
		request, _, err := node.Ask(checktest.Must(node.Envelope(stored.ID, []byte("share"))))
		checktest.NoError(t, err)
		_, err = asked.Answer(request)
		return err == nil
	}
	if !opens(before, during) || !opens(during, during) || !opens(during, after) || opens(before, after) {
		t.Errorf("old share: %v during, %v after; new share: %v during, %v after", opens(before, during), opens(before, after), opens(during, during), opens(during, after))
	}
}
