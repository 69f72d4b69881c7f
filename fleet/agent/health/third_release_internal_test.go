package health

import (
	"testing"

	"github.com/atollhq/atoll/fleet/agent/records/recordstest"
	"github.com/atollhq/atoll/internal/releasedtest"
)

func TestClaimsOfTheThirdRelease(t *testing.T) {
	f := releasedtest.Open(t, "806ea0a9/shop.tar.zst")
	kv := recordstest.Holding(f.Values("/atoll/fleet/"))
	history, _, err := readClaimHistory(t.Context(), kv, "db")
	if err != nil || history.Claims["shop/data-db-0"].Volume == "" {
		t.Errorf("the history is %+v, %v", history, err)
	}
}
