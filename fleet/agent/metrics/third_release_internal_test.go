package metrics

import (
	"testing"

	"github.com/atollhq/atoll/fleet/agent/records/recordstest"
	"github.com/atollhq/atoll/internal/releasedtest"
)

func TestFiguresOfTheThirdRelease(t *testing.T) {
	f := releasedtest.Open(t, "806ea0a9/shop.tar.zst")
	kv := recordstest.Holding(f.Values("/atoll/fleet/"))
	if m, err := Load(t.Context(), kv, "till"); err != nil || m.record.Key == "" || len(m.record.Rules) != 1 {
		t.Errorf("the meter is %+v, %v", m, err)
	}
}
