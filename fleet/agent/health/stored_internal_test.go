package health

import (
	"testing"

	"github.com/atollhq/atoll/fleet/agent/records/recordstest"
	"github.com/atollhq/atoll/internal/checktest"
	"github.com/atollhq/atoll/internal/releasedtest"
)

func TestStoredClaims(t *testing.T) {
	keys := releasedtest.Keys(t, "993c5ade/site/claims.json")
	ctx, kv := t.Context(), recordstest.Holding(keys)
	history, _, err := readClaimHistory(ctx, kv, "till")
	checktest.NoError(t, err)
	releasedtest.Whole(t, keys[claimsPrefix+"till"], history)
}
