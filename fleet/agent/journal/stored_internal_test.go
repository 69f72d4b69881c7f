package journal

import (
	"testing"

	"github.com/atollhq/atoll/fleet/agent/records/recordstest"
	"github.com/atollhq/atoll/internal/checktest"
	"github.com/atollhq/atoll/internal/releasedtest"
)

func TestStoredTimeline(t *testing.T) {
	for _, name := range []string{"4ed177bf/site/timeline.json", "993c5ade/site/timeline.json"} {
		keys := releasedtest.Keys(t, name)
		ctx, kv := t.Context(), recordstest.Holding(keys)
		var h head
		checktest.NoError(t, get(ctx, kv, keyHead, &h))
		releasedtest.Whole(t, keys[keyHead], h)
		var a account
		checktest.NoError(t, get(ctx, kv, keyGaps+"n2", &a))
		releasedtest.Whole(t, keys[keyGaps+"n2"], a)

		j := New(Config{KV: kv, Dir: t.TempDir(), Changed: func() {}})
		checktest.NoError(t, j.load(ctx))
		releasedtest.Whole(t, keys[keyEvents+"00000000000000000007-0000000000"], batch{j.Unsent(ctx).Events})
	}
}
