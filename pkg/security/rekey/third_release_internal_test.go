package rekey

import (
	"encoding/json"
	"testing"

	"github.com/atollhq/atoll/internal/releasedtest"
)

func TestRecordOfTheThirdRelease(t *testing.T) {
	f := releasedtest.Open(t, "806ea0a9/shop.tar.zst")
	var r record
	data := f.Values("/atoll/rekey")["/atoll/rekey"]
	f.Must(format.Check("the record", data))
	if err := json.Unmarshal(data, &r); err != nil || r.ID == "" || !r.Switched() {
		t.Errorf("the record is %+v, %v", r, err)
	}
}
