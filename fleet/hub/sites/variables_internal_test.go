package sites

import (
	"encoding/json"
	"reflect"
	"testing"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/internal/checktest"
)

func FuzzDecodePlain(f *testing.F) {
	const usual = `{"lanes":-4,"open":true,"shop":"Köln, {1}"}`
	if decodePlain(usual) == nil {
		f.Errorf("%s is left to encoding/json", usual)
	}
	for _, text := range []string{usual, `{"a":01}`, `{"a":1.5}`, `{"a":"\n"}`, `{"a":1,}`, `{"a":1}}`, `{"a":`, "{"} {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		var want map[string]any
		err := wire.Unmarshal([]byte(text), &want)
		if got := decodePlain(text); got != nil && (err != nil || !reflect.DeepEqual(got, want)) {
			t.Errorf("got %v, want %v: %v", got, want, err)
		}
	})
}

// The column is compared as text with what the first release wrote, so encoding/json is the reference.
func FuzzVariables(f *testing.F) {
	f.Add("shopName", "Roma", int64(4))
	f.Add(`a":{`, `"},"pos":{"x":"\`, int64(-1))
	f.Add("}", "<\xff\u2028", int64(0))
	f.Fuzz(func(t *testing.T, name, text string, number int64) {
		for _, v := range []variables{{}, {
			unfit: {"web": "!" + text}, "pos": {name: text, "n": number}, "tax": {name: text, "n": number}, "web": {name: true},
		}} {
			reference, err := json.Marshal(v)
			checktest.NoError(t, err)
			apps := []wire.App{{Name: "none"}, {Name: "pos"}, {Name: "tax"}, {Name: "web"}}
			for i, a := range apps {
				apps[i].Variables = v[a.Name]
				apps[i].Unfit, _ = v[unfit][a.Name].(string)
			}
			if got, err := encodeVariables(apps); err != nil || got != string(reference) {
				t.Fatalf("got %s, want %s: %v", got, reference, err)
			}
			var want variables
			checktest.NoError(t, wire.Unmarshal(reference, &want))
			if got, err := decodeVariables(string(reference)); err != nil || !reflect.DeepEqual(got, want) {
				t.Errorf("got %v, want %v: %v", got, want, err)
			}
			reader := valuesReader{text: string(reference)}
			for _, app := range []string{unfit, "pos", "pos", "q", "web", "x", "tax", "a", unfit} {
				if got := reader.values(app); reader.err != nil || !reflect.DeepEqual(got, want[app]) {
					t.Errorf("app %q: got %v, want %v: %v", app, got, want[app], reader.err)
				}
			}
			matches := (&Seat{Own: string(reference)}).ValuesMatcher()
			if !matches("pos", v["pos"]) || !matches("other", nil) || matches("web", map[string]any{name: false}) {
				t.Errorf("wrong matches in %s", reference)
			}
		}
		_, _ = decodeVariables(text) // must not panic
		(&valuesReader{text: text}).values(name)
	})
}
