package catalog

import (
	"errors"
	"testing"

	"github.com/atollhq/atoll/internal/versioned"
)

// Releases before 0.4 read format 1. They must go on reading replicated volumes, and must leave tied ones alone.
func TestOnlyTiedVolumesNeedTheNewFormat(t *testing.T) {
	for _, tiedTo := range []string{"", "n2"} {
		data, err := marshal(Entry{ID: "v", TiedTo: tiedTo})
		var read Entry
		if err := errors.Join(err, decode("v", data, &read)); err != nil || read.TiedTo != tiedTo {
			t.Errorf("%s reads as %+v: %v", data, read, err)
		}
		if refused := errors.Is(format.Check("v", data), versioned.ErrNewer); refused != (tiedTo != "") {
			t.Errorf("an older release refuses %s: %v", data, refused)
		}
	}
}
