package restarts

import (
	"testing"

	"github.com/atollhq/atoll/fleet/agent/records/recordstest"
	"github.com/atollhq/atoll/internal/checktest"
	"github.com/atollhq/atoll/internal/releasedtest"
)

func TestStoredRecords(t *testing.T) {
	keys := releasedtest.Keys(t, "cb6f6711/site/restarts.json")
	ctx, kv := t.Context(), recordstest.Holding(keys)
	risk, err := ReadRisk(ctx, kv)
	checktest.NoError(t, err)
	releasedtest.Whole(t, keys[keyRisk], risk)
	before, err := (&Monitor{cfg: Config{KV: kv}}).readBaseline(ctx, "till")
	checktest.NoError(t, err)
	releasedtest.Whole(t, keys[keyBaseline+"till"], before)
}
