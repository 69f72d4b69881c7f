package uplink

import (
	"testing"

	"github.com/atollhq/atoll/fleet/agent/records/recordstest"
	"github.com/atollhq/atoll/internal/releasedtest"
)

func TestLinkOfTheThirdRelease(t *testing.T) {
	f := releasedtest.Open(t, "806ea0a9/shop.tar.zst")
	kv := recordstest.Holding(f.Values("/atoll/fleet/"))
	if link, err := Read(t.Context(), kv); err != nil || link.Interface == "" {
		t.Errorf("the link is %+v, %v", link, err)
	}
}
