package release

import (
	"testing"

	"github.com/atollhq/atoll/fleet/hub/sites/sitestest"
)

func TestPushersOfARelease(t *testing.T) {
	p := &Publisher{cfg: Config{Sites: sitestest.InBackup(t, "882947c5/shop.tar.zst").Store}}
	if user, err := p.pusher(t.Context(), "fleet", "b2db44f0997eb4068b49c24c0f618cded7d58c1e"); err != nil || user != "ann" {
		t.Errorf("the head was pushed by %q, %v", user, err)
	}
}
