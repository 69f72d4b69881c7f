package graph_test

import (
	"reflect"
	"regexp"
	"testing"

	"github.com/atollhq/atoll/fleet/render/graph"
	"github.com/atollhq/atoll/internal/checktest"
)

type sample struct {
	self        *sample
	zero        *int
	empty, none []byte
	a, b        map[string]any
	pattern     *regexp.Regexp
	pair        [2]int8
}

func newSample() *sample {
	values := map[string]any{"whole": int64(-3), "real": 3.0, "list": []any{nil, true, "\xff", "\xff"}}
	s := &sample{zero: new(0), empty: []byte{}, none: nil, a: values, b: values, pattern: regexp.MustCompile("^a+$"), pair: [2]int8{-1, 1}}
	s.self = s
	return s
}

func newCodec() *graph.Codec {
	return &graph.Codec{Types: graph.TypesOf(), Export: func(any) any { return nil }}
}

func TestACopyIsExactAndKeepsSharing(t *testing.T) {
	want := newSample()
	data := checktest.Must(newCodec().Append(nil, reflect.ValueOf(want)))
	got := checktest.Must(newCodec().Decode(data, reflect.TypeOf(want)))[0].Interface().(*sample)
	if !reflect.DeepEqual(got, want) || !got.pattern.MatchString("aa") {
		t.Errorf("got %+v", got)
	}
	clear(got.a)
	if got.self != got || len(got.b) > 0 {
		t.Error("the copy does not share what the original shares")
	}
	for n := range data {
		if _, err := newCodec().Decode(data[:n], reflect.TypeOf(want)); err == nil {
			t.Fatalf("%d of %d bytes were accepted", n, len(data))
		}
	}
}

func TestNothingIsLeftOutSilently(t *testing.T) {
	for _, value := range []any{[]any{sample{}}, make(chan int), func() {}} {
		if _, err := newCodec().Append(nil, reflect.ValueOf(value)); err == nil {
			t.Errorf("%T was accepted", value)
		}
	}
}
