package release

import (
	"maps"
	"testing"
)

func TestPushers(t *testing.T) {
	const stored = `{"format":1,"byCommit":{"a":"ann","b":"bea"}}`
	for _, row := range []struct {
		name, stored, head, commit string
		want                       map[string]string
	}{
		{"the first push", "", "", "a", map[string]string{"a": "cem"}},
		{"after an accepted push", stored, "b", "c", map[string]string{"b": "bea", "c": "cem"}},
		{"after a failed push", stored, "a", "c", map[string]string{"a": "ann", "c": "cem"}},
		{"the commit of a failed push", stored, "a", "b", map[string]string{"a": "ann", "b": "cem"}},
		{"a push that moves nothing", stored, "b", "b", map[string]string{"b": "bea"}},
		{"a damaged row", `{"byCommit":`, "b", "c", map[string]string{"c": "cem"}},
		{"a newer row", `{"format":2,"byCommit":{"b":"bea"}}`, "b", "c", map[string]string{"c": "cem"}},
	} {
		got := decodePushers([]byte(row.stored)).with(row.head, row.commit, "cem").ByCommit
		if !maps.Equal(got, row.want) {
			t.Errorf("%s: got %v, want %v", row.name, got, row.want)
		}
	}
}
