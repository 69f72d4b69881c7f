package depot

import (
	"testing"

	"github.com/atollhq/atoll/fleet/agent/records/recordstest"
	"github.com/atollhq/atoll/internal/checktest"
	"github.com/atollhq/atoll/internal/releasedtest"
)

func TestStoredAcceptedRelease(t *testing.T) {
	keys := releasedtest.Keys(t, "993c5ade/site/accepted.json")
	ctx, kv := t.Context(), recordstest.Holding(keys)
	rec, _, err := (&Depot{KV: kv}).accepted(ctx)
	checktest.NoError(t, err)
	releasedtest.Whole(t, keys[keyAccepted], rec)
}
