package expression_test

import (
	"strings"
	"testing"

	"github.com/atollhq/atoll/fleet/internal/expression"
)

func TestHolds(t *testing.T) {
	object := map[string]any{"status": map[string]any{"phase": "Ready", "n": int64(3), "list": []any{"a"}}}
	for text, want := range map[string]bool{
		`object.status.phase == "Ready"`:              true,
		`object.status.n > 3`:                         false,
		`has(object.status.x) && object.status.x > 1`: false,
		`object.?status.?x.orValue(7) == 7`:           true,
		`object.status.list.exists(e, e == "a")`:      true,
	} {
		e, err := expression.Compile(text)
		if err != nil {
			t.Errorf("%s: %v", text, err)
			continue
		}
		if got, err := e.Holds(t.Context(), object); err != nil || got != want {
			t.Errorf("%s: %v, %v", text, got, err)
		}
	}
	for _, text := range []string{"", "1 + ", `"text"`, "nothing.at.all", strings.Repeat("(", 5000)} {
		if _, err := expression.Compile(text); err == nil {
			t.Errorf("%.20s: taken", text)
		}
	}
	e, err := expression.Compile(`object.status.none == 1`)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := e.Holds(t.Context(), object); err == nil {
		t.Error("a field that is not there is no error")
	}
}

func FuzzCompile(f *testing.F) {
	f.Add(`[1,2,3].map(x, [1,2,3].map(y, object)).size() > 1`)
	f.Fuzz(func(t *testing.T, text string) {
		if e, err := expression.Compile(text); err == nil {
			_, _ = e.Holds(t.Context(), map[string]any{"a": int64(1)})
		}
	})
}
