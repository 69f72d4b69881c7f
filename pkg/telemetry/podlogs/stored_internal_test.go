package podlogs

import (
	"encoding/json"
	"testing"

	"github.com/atollhq/atoll/internal/checktest"
	"github.com/atollhq/atoll/internal/releasedtest"
)

func TestStoredPositions(t *testing.T) {
	stored := releasedtest.Read(t, "882947c5/site/log-positions.json")
	f, err := New(t.TempDir(), stored)
	checktest.NoError(t, err)
	releasedtest.Whole(t, stored, json.RawMessage(f.checkpoint(nil)))
}
