package dns

import (
	"strings"
	"testing"

	"github.com/atollhq/atoll/internal/releasedtest"
)

func TestAdditionsOfTheSecondRelease(t *testing.T) {
	f := releasedtest.Open(t, "882947c5/shop.tar.zst")
	sources := loadLastGood(f.Path("node/agent/etc/dns"))
	if len(sources) != 1 || !strings.Contains(sources[0].Text, "printer.shop.example") {
		t.Errorf("the last good additions read as %+v", sources)
	}
}
