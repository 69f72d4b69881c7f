package catalog

import (
	"testing"

	"github.com/atollhq/atoll/internal/checktest"
	"github.com/atollhq/atoll/internal/releasedtest"
)

func TestStoredRecords(t *testing.T) {
	values := releasedtest.Keys(t, "882947c5/site/volumes.json")
	c := New(nil, nil, func() {})
	c.publish(values, 1)
	if len(c.Cached().Tombstones) != 1 {
		t.Fatalf("the catalog is %+v", c.Cached())
	}
	releasedtest.Whole(t, values[tombstonePrefix+"pvc-2"], c.Cached().Tombstones[0])

	const key = entryPrefix + "pvc-1"
	stored := releasedtest.Keys(t, "993c5ade/site/volumes.json")[key]
	var entry Entry
	checktest.NoError(t, decode(key, stored, &entry))
	releasedtest.Whole(t, stored, entry)
}
