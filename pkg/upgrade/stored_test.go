package upgrade_test

import (
	"testing"

	"github.com/atollhq/atoll/internal/releasedtest"
	"github.com/atollhq/atoll/pkg/upgrade"
)

func TestStoredRecord(t *testing.T) {
	f := releasedtest.Open(t, "993c5ade/site/upgrade")
	r, err := upgrade.Slot{Dir: f.Dir()}.Read()
	if err != nil || r.State != upgrade.Trying {
		t.Errorf("the record is %+v, %v", r, err)
	}
	releasedtest.Whole(t, f.Read("record.json"), r)
}
