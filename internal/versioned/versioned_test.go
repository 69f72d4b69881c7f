package versioned_test

import (
	"encoding/json"
	"errors"
	"testing"

	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/internal/versioned"
)

type record struct {
	Name string `json:"name,omitempty"`
}

func TestMarshal(t *testing.T) {
	for _, row := range []struct {
		value any
		want  string // empty for an error
	}{
		{record{"a"}, `{"format":2,"name":"a"}`},
		{record{}, `{"format":2}`},
		{[]record{{"a"}, {}}, `[{"format":2,"name":"a"},{"format":2}]`},
		{[]record{}, `[]`},
		{[]record(nil), `null`},
		{"text", ""},
		{[]int{1}, ""},
	} {
		got, err := versioned.Format(2).Marshal(row.value)
		if string(got) != row.want || (err != nil) != (row.want == "") {
			t.Errorf("%#v: got %s, %v; want %s", row.value, got, err, row.want)
		}
	}
}

func TestCheck(t *testing.T) {
	for data, newer := range map[string]bool{
		`{"name":"no marker"}`:            false,
		`{"format":1}`:                    false,
		`{"format":2}`:                    false,
		`{"inner":{"format":3}}`:          false,
		`{"format":3,"name":["changed"]}`: true,
		`[{"format":1},{"format":3}]`:     true,
		`{"format":3`:                     false,
		``:                                false,
	} {
		err := versioned.Format(2).Check("the record", []byte(data))
		if errors.Is(err, versioned.ErrNewer) != newer || (remedy.Of(err) != "") != newer {
			t.Errorf("%s: got %v, want newer=%t", data, err, newer)
		}
	}
}

func FuzzMarkedRecord(f *testing.F) {
	f.Add(`{"format":9}`)
	f.Add(`[{"format":1e99},null]`)
	f.Fuzz(func(t *testing.T, text string) {
		if err := versioned.Format(1).Check("input", []byte(text)); err != nil && !json.Valid([]byte(text)) {
			t.Errorf("damage counts as a newer format: %v", err)
		}
		data, err := versioned.Format(2).MarshalIndent(record{text})
		if err != nil || versioned.Format(2).Check("", data) != nil || versioned.Format(1).Check("", data) == nil {
			t.Errorf("%s, %v: want a record of format 2", data, err)
		}
	})
}
