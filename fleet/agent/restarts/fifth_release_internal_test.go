package restarts

import (
	"testing"

	"github.com/atollhq/atoll/fleet/agent/preflight"
	"github.com/atollhq/atoll/fleet/agent/records/recordstest"
	"github.com/atollhq/atoll/internal/releasedtest"
)

func TestBaselineOfTheFifthRelease(t *testing.T) {
	f := releasedtest.Open(t, "cb6f6711/shop.tar.zst")
	const key = "/atoll/fleet/restarts/before/till"
	kv := recordstest.NewKV()
	_, err := kv.Put(t.Context(), "restarts/before/till", f.Values(key)[key], -1)
	f.Must(err)
	b, err := (&Monitor{cfg: Config{KV: kv}}).readBaseline(t.Context(), "till")
	f.Must(err)
	if b == nil || b.At.IsZero() || b.Versions[preflight.ObjectOf("Secret", "shop", "db")] == "" {
		t.Errorf("the baseline is %+v", b)
	}
}
