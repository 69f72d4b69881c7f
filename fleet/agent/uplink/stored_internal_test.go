package uplink

import (
	"testing"

	"github.com/atollhq/atoll/fleet/agent/records/recordstest"
	"github.com/atollhq/atoll/internal/checktest"
	"github.com/atollhq/atoll/internal/releasedtest"
)

func TestStoredLink(t *testing.T) {
	keys := releasedtest.Keys(t, "993c5ade/site/link.json")
	ctx, kv := t.Context(), recordstest.Holding(keys)
	link, err := Read(ctx, kv)
	checktest.NoError(t, err)
	releasedtest.Whole(t, keys[recordKey], link)
}
