package journal

import (
	"testing"

	"github.com/atollhq/atoll/fleet/agent/records/recordstest"
	"github.com/atollhq/atoll/internal/releasedtest"
)

func TestHeadOfTheFourthRelease(t *testing.T) {
	f := releasedtest.Open(t, "4ed177bf/shop.tar.zst")
	kv := recordstest.Holding(f.Values("/atoll/fleet/"))
	var h head
	f.Must(get(t.Context(), kv, keyHead, &h))
	if h.Since.IsZero() || h.Verdict.State == "" {
		t.Errorf("the head is %+v", h)
	}
}
