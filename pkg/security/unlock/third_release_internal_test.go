package unlock

import (
	"testing"

	"github.com/atollhq/atoll/internal/releasedtest"
)

func TestVaultOfTheThirdRelease(t *testing.T) {
	f := releasedtest.Open(t, "806ea0a9/shop.tar.zst")
	v := Vault{DataDir: f.Path("node")}
	if r, err := v.read(); err != nil || len(r.Recipients) != 1 {
		t.Errorf("the disk has the recipients %v, %v", r.Recipients, err)
	}
	_, err := v.unwrap(f.Read("owner.key"))
	f.Must(err)
}
