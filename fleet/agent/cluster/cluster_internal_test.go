package cluster

import (
	"testing"

	"github.com/atollhq/atoll/fleet/api/wire"
)

func TestPlainNumbers(t *testing.T) {
	var tree any
	if err := wire.Unmarshal([]byte(`{"a":9007199254740993,"b":[1.5,{"c":-1}],"d":1e3}`), &tree); err != nil {
		t.Fatal(err)
	}
	got := PlainNumbers(tree).(map[string]any)
	list := got["b"].([]any)
	if got["a"] != int64(9007199254740993) || list[0] != 1.5 || list[1].(map[string]any)["c"] != int64(-1) || got["d"] != 1000.0 {
		t.Errorf("got %v", got)
	}
}
