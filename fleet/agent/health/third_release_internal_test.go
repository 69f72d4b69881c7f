package health

import (
	"strings"
	"testing"

	"github.com/atollhq/atoll/fleet/agent/records/recordstest"
	"github.com/atollhq/atoll/internal/releasedtest"
)

func TestClaimsOfTheThirdRelease(t *testing.T) {
	f := releasedtest.ThirdShop(t)
	kv := recordstest.NewKV()
	for key, value := range f.Values("/atoll/fleet/") {
		_, err := kv.Put(t.Context(), strings.TrimPrefix(key, "/atoll/fleet/"), value, -1)
		f.Must(err)
	}
	history, _, err := readClaimHistory(t.Context(), kv, "db")
	if err != nil || history.Claims["shop/data-db-0"].Volume == "" {
		t.Errorf("the history is %+v, %v", history, err)
	}
}
