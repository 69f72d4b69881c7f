package probation

import (
	"testing"

	"github.com/atollhq/atoll/fleet/agent/records/recordstest"
	"github.com/atollhq/atoll/internal/checktest"
	"github.com/atollhq/atoll/internal/releasedtest"
)

func TestStoredSuspects(t *testing.T) {
	keys := releasedtest.Keys(t, "993c5ade/site/suspects.json")
	ctx, kv := t.Context(), recordstest.Holding(keys)
	s, err := load(ctx, kv, 7)
	checktest.NoError(t, err)
	releasedtest.Whole(t, keys[keySuspects], storedState{s.state, s.epoch})
}
