package catalog

import (
	"errors"
	"testing"

	"github.com/atollhq/atoll/internal/releasedtest"
	"github.com/atollhq/atoll/internal/versioned"
)

func TestTiedVolumeOfTheFourthRelease(t *testing.T) {
	values := releasedtest.Open(t, "4ed177bf/shop.tar.zst").Values(prefix)
	c := New(nil, nil, func() {})
	c.publish(values, 1)
	view := c.Cached()
	if len(view.Entries) != 1 || len(view.Unreadable) > 0 {
		t.Fatalf("the catalog is %+v", view)
	}
	entry := view.Entries[0]
	if entry.TiedTo != "n1" || entry.Record.Size != 32<<20 {
		t.Errorf("the volume is %+v", entry)
	}
	if err := format.Check(entry.ID, values[entryPrefix+entry.ID]); !errors.Is(err, versioned.ErrNewer) {
		t.Errorf("the fixture is not of version 2: %v", err)
	}
}
