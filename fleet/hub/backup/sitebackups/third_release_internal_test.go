package sitebackups

import (
	"strings"
	"testing"

	"github.com/atollhq/atoll/internal/releasedtest"
)

func TestInventoryOfTheThirdRelease(t *testing.T) {
	f := releasedtest.ThirdShop(t)
	if check := compare(f.Read("inventory"), nil); !strings.Contains(check.Detail, "is missing") {
		t.Errorf("a backup without its objects: %+v", check)
	}
}
