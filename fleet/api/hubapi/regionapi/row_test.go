package regionapi_test

import (
	"testing"

	"github.com/atollhq/atoll/fleet/api/hubapi/regionapi"
	"github.com/atollhq/atoll/fleet/api/wire"
)

func FuzzParseRow(f *testing.F) {
	f.Add([]byte(`{"name":"a","labels":{"floor":"2"},"status":{"phase":"Connected","nodes":[{"name":"n"}]}}`))
	f.Add([]byte(`{"name":"../a"}`))
	f.Add([]byte(`{"name":"a","labels":{"no good":""}}`))
	f.Fuzz(func(t *testing.T, data []byte) {
		row, err := regionapi.ParseRow(data)
		if _, bad := row.Labels["no good"]; bad || ((err == nil || row.Name != "") && !wire.ValidName(row.Name)) {
			t.Errorf("accepted %+v", row)
		}
	})
}
