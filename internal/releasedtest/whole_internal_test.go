package releasedtest

import (
	"strings"
	"testing"
)

func TestLosses(t *testing.T) {
	const stored = `{"id":9007199254740993,"apps":[{"name":"till","old":true}],"zero":0}`
	for _, row := range []struct{ name, read, lost string }{
		{"a new field, and an omitted zero", `{"id":9007199254740993,"apps":[{"name":"till","new":1}]}`, ""},
		{"a renamed field", `{"id":9007199254740993,"apps":[{"app":"till"}]}`, ".apps[].name"},
		{"a rounded number", `{"id":9007199254740992,"apps":[{"name":"till"}]}`, ".id"},
		{"a dropped element", `{"id":9007199254740993,"apps":[]}`, ".apps"},
		{"no record", `null`, ".apps .id"},
	} {
		var paths []string
		for _, loss := range losses("", decode(t, []byte(stored)), decode(t, []byte(row.read)), []string{".apps[].old"}) {
			path, _, _ := strings.Cut(loss, ":")
			paths = append(paths, path)
		}
		if got := strings.Join(paths, " "); got != row.lost {
			t.Errorf("%s loses %q, want %q", row.name, got, row.lost)
		}
	}
}
