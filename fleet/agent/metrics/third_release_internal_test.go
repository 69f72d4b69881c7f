package metrics

import (
	"strings"
	"testing"

	"github.com/atollhq/atoll/fleet/agent/records/recordstest"
	"github.com/atollhq/atoll/internal/releasedtest"
)

func TestFiguresOfTheThirdRelease(t *testing.T) {
	f := releasedtest.ThirdShop(t)
	kv := recordstest.NewKV()
	for key, value := range f.Values("/atoll/fleet/") {
		_, err := kv.Put(t.Context(), strings.TrimPrefix(key, "/atoll/fleet/"), value, -1)
		f.Must(err)
	}
	if m, err := Load(t.Context(), kv, "till"); err != nil || m.record.Key == "" || len(m.record.Rules) != 1 {
		t.Errorf("the meter is %+v, %v", m, err)
	}
}
