package journal

import (
	"strings"
	"testing"

	"github.com/atollhq/atoll/fleet/agent/records/recordstest"
	"github.com/atollhq/atoll/internal/releasedtest"
)

func TestHeadOfTheFourthRelease(t *testing.T) {
	f := releasedtest.FourthShop(t)
	kv := recordstest.NewKV()
	for key, value := range f.Values("/atoll/fleet/") {
		_, err := kv.Put(t.Context(), strings.TrimPrefix(key, "/atoll/fleet/"), value, -1)
		f.Must(err)
	}
	var h head
	f.Must(get(t.Context(), kv, keyHead, &h))
	if h.Since.IsZero() || h.Verdict.State == "" {
		t.Errorf("the head is %+v", h)
	}
}
