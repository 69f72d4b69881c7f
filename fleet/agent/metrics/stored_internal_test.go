package metrics

import (
	"testing"

	"github.com/atollhq/atoll/fleet/agent/records/recordstest"
	"github.com/atollhq/atoll/internal/checktest"
	"github.com/atollhq/atoll/internal/releasedtest"
)

func TestStoredFigures(t *testing.T) {
	keys := releasedtest.Keys(t, "993c5ade/site/metrics.json")
	ctx, kv := t.Context(), recordstest.Holding(keys)
	m, err := Load(ctx, kv, "till")
	checktest.NoError(t, err)
	releasedtest.Whole(t, keys[keyPrefix+"till"], m.record)
}
