package api_test

import (
	"encoding/json"
	"io/fs"
	"testing"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/yaml"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/manifests"
)

func TestValue(t *testing.T) {
	for _, row := range []struct {
		json string
		want any
	}{
		{`"0421"`, "0421"}, {`12`, int64(12)}, {`true`, true}, {`1.5`, nil}, {`null`, nil}, {`{"a":1}`, nil}, {`["a"]`, nil},
	} {
		var v api.Value
		if err := json.Unmarshal([]byte(row.json), &v); err != nil {
			t.Fatal(err)
		}
		if got := v.Any(); got != row.want {
			t.Errorf("%s: got %#v, want %#v", row.json, got, row.want)
		}
		if back, err := json.Marshal(v); err != nil || string(back) != row.json {
			t.Errorf("%s: written as %s, %v", row.json, back, err)
		}
	}
}

// field is a part of a kind's definition.
type field struct {
	Description string
	Properties  map[string]field
	Items       *field
}

// unexplained lists the fields below this one that nothing is said about. The API server itself knows what metadata is.
func (f field) unexplained(path string) (names []string) {
	for name, p := range f.Properties {
		at := path + "." + name
		if p.Description == "" && name != "metadata" {
			names = append(names, at)
		}
		names = append(names, p.unexplained(at)...)
	}
	if f.Items != nil {
		names = append(names, f.Items.unexplained(path)...)
	}
	return names
}

// Every kind of the scheme but Site has a definition that is shipped, and the other way round.
func TestKindsAndDefinitions(t *testing.T) {
	shipped := map[string]bool{}
	files, err := fs.Glob(manifests.Hub, "hub/*.yaml")
	if err != nil {
		t.Fatal(err)
	}
	for _, name := range files {
		data, err := manifests.Hub.ReadFile(name)
		if err != nil {
			t.Fatal(err)
		}
		var crd struct {
			Spec struct {
				Group    string
				Names    struct{ Kind, Plural string }
				Versions []struct {
					Name   string
					Schema struct{ OpenAPIV3Schema field }
				}
			}
		}
		if err := yaml.Unmarshal(data, &crd); err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		if crd.Spec.Group != api.GroupName || len(crd.Spec.Versions) != 1 || crd.Spec.Versions[0].Name != api.GroupVersion.Version {
			t.Errorf("%s: group %s, versions %v", name, crd.Spec.Group, crd.Spec.Versions)
		}
		for _, path := range crd.Spec.Versions[0].Schema.OpenAPIV3Schema.unexplained(crd.Spec.Names.Kind) {
			t.Errorf("kubectl explain says nothing about %s: add a comment to the field, then go generate ./fleet/api", path)
		}
		if row := api.KindFor(crd.Spec.Names.Plural); row.Access == api.AccessCustom || row.Name() != crd.Spec.Names.Kind {
			t.Errorf("%s has a CRD: add a row for %q, with its access, to the table in register.go", crd.Spec.Names.Kind, crd.Spec.Names.Plural)
		}
		shipped[crd.Spec.Names.Kind] = true
	}
	for _, k := range api.Kinds() {
		if k.Resource.Group == api.GroupName && !shipped[k.Name()] {
			t.Errorf("no definition of %s is shipped: go generate ./fleet/api", k.Name())
		}
	}
}

func TestParseSelector(t *testing.T) {
	for text, want := range map[string]string{
		"region=south,type!=kiosk":    "region=south,type notin (kiosk)",
		"a in (x,y),b notin (z),c,!d": "a in (x,y),b notin (z),c,!d",
		"region==south,region=north":  "region=south,region in (north)",
		"lanes>3":                     "<none>",
		"region in south":             "<none>",
	} {
		selector, err := api.ParseSelector(text)
		if got := metav1.FormatLabelSelector(selector); got != want || (err != nil) != (want == "<none>") {
			t.Errorf("%s: %s, %v, want %s", text, got, err, want)
		}
	}
}
