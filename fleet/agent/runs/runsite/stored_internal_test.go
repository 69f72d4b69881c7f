package runsite

import (
	"testing"

	"github.com/atollhq/atoll/fleet/agent/records/recordstest"
	"github.com/atollhq/atoll/internal/checktest"
	"github.com/atollhq/atoll/internal/releasedtest"
)

func TestStoredRun(t *testing.T) {
	for _, name := range []string{"806ea0a9/site/run.json", "993c5ade/site/run.json"} {
		keys := releasedtest.Keys(t, name)
		ctx, kv := t.Context(), recordstest.Holding(keys)
		r := &Runner{cfg: Config{KV: kv}}
		var rec record
		_, err := r.read(ctx, keyRecord+"id", &rec)
		checktest.NoError(t, err)
		releasedtest.Whole(t, keys[keyRecord+"id"], rec)
		output, err := r.readOutput(ctx, "id")
		checktest.NoError(t, err)
		releasedtest.Whole(t, keys[keyOutput+"id"], storedOutput{output})
	}
}
