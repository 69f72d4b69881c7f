package runsite

import (
	"encoding/json"
	"testing"

	"github.com/atollhq/atoll/fleet/api/hubapi/runapi"
	"github.com/atollhq/atoll/internal/releasedtest"
)

func TestRecordOfTheThirdRelease(t *testing.T) {
	f := releasedtest.Open(t, "806ea0a9/shop.tar.zst")
	var rec record
	for key, data := range f.Values("/atoll/fleet/" + keyRecord) {
		f.Must(format.Check(key, data))
		f.Must(json.Unmarshal(data, &rec))
	}
	if rec.Progress.State != runapi.Succeeded {
		t.Errorf("the record is %+v", rec)
	}
}
