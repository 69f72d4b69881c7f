package manifest_test

import (
	"reflect"
	"strings"
	"testing"

	"sigs.k8s.io/yaml"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/internal/manifest"
	"github.com/atollhq/atoll/fleet/render"
	"github.com/atollhq/atoll/internal/checktest"
)

func object(t *testing.T, fields string) (o wire.Manifest) {
	t.Helper()
	checktest.NoError(t, yaml.Unmarshal([]byte("{apiVersion: v1, "+fields+"}"), &o))
	return o
}

func TestHide(t *testing.T) {
	for given, want := range map[string]string{
		"kind: Secret, data: {a: dHVsaXA=}, stringData: {b: 7431}":                      "kind: Secret, data: {a: aGlkZGVu}, stringData: {b: hidden}",
		"kind: Secret, sops: {}, data: {.dockerconfigjson: 'ENC[x,type:str]'}":          "kind: Secret, data: {.dockerconfigjson: e30=}",
		"kind: ConfigMap, sops: {}, data: {a: 'ENC[x,type:str]', sops: clear}":          "kind: ConfigMap, data: {a: hidden, sops: clear}",
		"kind: Till, sops: {}, spec: [{a: 'ENC[x,type:int]'}, {b: 'ENC[x,type:bool]'}]": "kind: Till, spec: [{a: 1}, {b: false}]",
	} {
		original := object(t, given)
		hidden, _ := manifest.Hide(original)
		if got := string(checktest.Must(yaml.Marshal(hidden))); got != string(checktest.Must(yaml.Marshal(object(t, want)))) {
			t.Errorf("%s becomes\n%s", given, got)
		}
		if !reflect.DeepEqual(original, object(t, given)) {
			t.Errorf("%s is changed in place", given)
		}
	}
}

func TestObjectsLabelTheAppsOwnNamespace(t *testing.T) {
	got, _ := manifest.Objects(render.View{
		Objects:   []wire.Manifest{object(t, "kind: Namespace, metadata: {name: pos, labels: {a: b}}")},
		Namespace: &wire.Namespace{Name: "pos", Labels: map[string]string{"c": "d"}},
	}, false)
	if want := []wire.Manifest{object(t, "kind: Namespace, metadata: {name: pos, labels: {a: b, c: d}}")}; !reflect.DeepEqual(got, want) {
		t.Error(got)
	}
}

func TestSummary(t *testing.T) {
	views := func(objects ...wire.Manifest) []render.View {
		return []render.View{{App: "pos", Variant: "base", Objects: objects}, {App: "pos", Variant: "large", Objects: objects}}
	}
	got := manifest.Summary(
		views(object(t, "kind: Secret, stringData: {same: tulip, edited: tulip, gone: tulip}")),
		views(object(t, "kind: Secret, stringData: {same: tulip, edited: tulips, new: tulip}"), object(t, "kind: Big, spec: ["+strings.Repeat("a,", 500)+"]")))
	for text, count := range map[string]int{
		"tulip": 0, "\n+  edited: (hidden, changed)\n": 1, "\n   same: (hidden)\n": 1, "\n-  gone: (hidden)\n": 1, "\n+  new: (hidden)\n": 1,
		"# the same in variant large\n": 2, "# not shown: 356 more lines": 1,
	} {
		if strings.Count(got, text) != count {
			t.Errorf("want %q %d times in\n%s", text, count, got)
		}
	}
}
