package catalog

import (
	"bytes"
	"path/filepath"
	"testing"

	"github.com/atollhq/atoll/internal/releasedtest"
	"github.com/atollhq/atoll/pkg/volume/peer"
	"github.com/atollhq/atoll/pkg/volume/store"
)

// A copy counts only if its stamp agrees with the volume's record, so the two formats are read together.
func TestVolumeOfTheSecondRelease(t *testing.T) {
	f := releasedtest.Open(t, "882947c5/shop.tar.zst")
	c := New(nil, nil, func() {})
	c.publish(f.Values(prefix), 1)
	view := c.Cached()
	if len(view.Entries) != 2 || len(view.Unreadable) > 0 {
		t.Fatalf("the catalog is %+v", view)
	}
	stored, err := store.Open(filepath.Dir(f.Path("node/volumes/copies/*/header")))
	f.Must(err)
	defer func() { f.Must(stored.Close()) }()
	entry, found := view.Find(VolumeID(stored.Meta().Volume))
	if !found || len(entry.Record.Current) != 3 || entry.Record.Size != 16<<20 {
		t.Fatalf("the copy %+v has the record %+v", stored.Meta(), entry)
	}
	if marks := peer.MarksOf(stored.Meta()); marks.Partial || marks.Stamp == 0 || marks.Stamp < entry.Record.Stamp {
		t.Errorf("a copy with the marks %+v is not current in %+v", marks, entry.Record)
	}

	data := make([]byte, entry.Record.Size)
	_, err = stored.ReadAt(data, 0) // verifies each block's checksum
	f.Must(err)
	if !bytes.Contains(data, []byte("receipt-0001\n")) || !bytes.Contains(data, []byte("receipt-0002\n")) {
		t.Error("the copy lacks a receipt")
	}
}
