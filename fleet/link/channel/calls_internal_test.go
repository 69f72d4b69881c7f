package channel

import (
	"reflect"
	"testing"
)

func FuzzParseLine(f *testing.F) {
	for _, seed := range []string{"7 /v1/hello {\"a\": 1}\n8 200 \n", "4294967296 200 \n", "1 600 \n", "1  \n", "\n", "1 +200 x\n"} {
		f.Add([]byte(seed))
	}
	f.Fuzz(func(t *testing.T, message []byte) {
		l, rest, err := parseLine(message)
		if err != nil {
			return
		}
		if len(rest) >= len(message) || (l.path == "") == (l.status == 0) {
			t.Fatalf("%q gave %+v and %q", message, l, rest)
		}
		if again, rest, err := parseLine(l.appendTo(nil)); err != nil || len(rest) > 0 || !reflect.DeepEqual(again, l) {
			t.Fatalf("%+v came back as %+v: %v", l, again, err)
		}
	})
}
