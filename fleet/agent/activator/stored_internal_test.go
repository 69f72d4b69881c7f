package activator

import (
	"testing"

	"github.com/atollhq/atoll/fleet/agent/records/recordstest"
	"github.com/atollhq/atoll/internal/checktest"
	"github.com/atollhq/atoll/internal/releasedtest"
)

func TestStoredApproval(t *testing.T) {
	keys := releasedtest.Keys(t, "993c5ade/site/activation.json")
	ctx, kv := t.Context(), recordstest.Holding(keys)
	record, _, err := ReadRecord(ctx, kv)
	checktest.NoError(t, err)
	releasedtest.Whole(t, keys[keyActivation], record)
}
