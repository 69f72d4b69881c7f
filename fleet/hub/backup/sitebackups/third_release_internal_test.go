package sitebackups

import (
	"strings"
	"testing"

	"github.com/atollhq/atoll/internal/releasedtest"
)

func TestInventoryOfTheThirdRelease(t *testing.T) {
	f := releasedtest.Open(t, "806ea0a9/shop.tar.zst")
	if check := compare(f.Read("inventory"), nil); !strings.Contains(check.Detail, "is missing") {
		t.Errorf("a backup without its objects: %+v", check)
	}
}
