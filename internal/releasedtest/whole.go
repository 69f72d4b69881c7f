package releasedtest

import (
	"bytes"
	"encoding/json"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"testing"
)

// Whole fails the test unless the value that today's code has read from a JSON record encodes to every member of that
// record again, with the same value. So a field that was renamed or dropped fails, and a new one passes.
//
// The marker of internal/versioned is not compared, and neither are the paths in except, such as ".apps[].old", which
// a migration has replaced.
func Whole(t testing.TB, stored []byte, read any, except ...string) {
	t.Helper()
	again, err := json.Marshal(read)
	if err != nil {
		t.Fatal(err)
	}
	except = append([]string{".format", "[].format"}, except...)
	for _, loss := range losses("", decode(t, stored), decode(t, again), except) {
		t.Errorf("%T has lost %s", read, loss)
	}
}

// decode returns a tree of any shape, with numbers as they were written.
func decode(t testing.TB, data []byte) (tree any) {
	t.Helper()
	d := json.NewDecoder(bytes.NewReader(data))
	d.UseNumber()
	if err := d.Decode(&tree); err != nil {
		t.Fatalf("decode %q: %v", data, err)
	}
	return tree
}

func losses(path string, stored, read any, except []string) (lost []string) {
	if slices.Contains(except, path) {
		return nil
	}
	switch was := stored.(type) {
	case nil:
		return nil
	case map[string]any:
		is, _ := read.(map[string]any)
		for _, name := range slices.Sorted(maps.Keys(was)) {
			lost = append(lost, losses(path+"."+name, was[name], is[name], except)...)
		}
		return lost
	case []any:
		if is, _ := read.([]any); len(is) == len(was) {
			for i := range was {
				lost = append(lost, losses(path+"[]", was[i], is[i], except)...)
			}
			return lost
		}
	default:
		// A field may gain omitempty.
		if stored == read || (read == nil && (reflect.ValueOf(stored).IsZero() || stored == json.Number("0"))) {
			return nil
		}
	}
	return []string{fmt.Sprintf("%s: stored %v, read %v", path, stored, read)}
}
