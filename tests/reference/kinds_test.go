package reference_test

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"k8s.io/kube-openapi/pkg/common"
	"k8s.io/kube-openapi/pkg/validation/spec"
	"sigs.k8s.io/yaml"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/sites/siteapi"
)

const kindsIntro = `# Kinds

<!-- Generated from the CRDs in manifests/ and the types in fleet/api by scripts/reference. Do not edit. -->

The hub serves the kinds of the group ` + "`fleet.atoll.dev`" + `. Each site serves ClusterVersion, SiteSettings, Device and DeviceModel. None of them is
namespaced. ` + "`kubectl explain KIND`" + ` prints the same descriptions. The files of a fleet repository have
[their own reference](repository.md).

In a field's path, ` + "`[]`" + ` stands for each item of a list and ` + "`*`" + ` for each value of a map.

`

type kind struct {
	name, apiVersion string
	schema           spec.Schema
}

// definition is the subset of a CustomResourceDefinition that the page shows.
type definition struct {
	Spec struct {
		Group    string
		Names    struct{ Kind string }
		Versions []struct {
			Name   string
			Schema struct{ OpenAPIV3Schema spec.Schema }
		}
	}
}

func kindsPage(t *testing.T) string {
	types := siteapi.GetOpenAPIDefinitions(func(name string) spec.Ref { return spec.MustCreateRef(name) })
	var kinds []kind
	for _, k := range api.Kinds() {
		if version := k.Resource.GroupVersion(); version == api.InventoryVersion { // served from SQL, without a CRD
			model := k.New().(interface{ OpenAPIModelName() string }).OpenAPIModelName()
			kinds = append(kinds, kind{k.Name(), version.String(), types[model].Schema})
		}
	}
	for _, file := range append(glob(t, "manifests/hub/*.yaml"), "manifests/cluster-version.yaml", "manifests/site-settings.yaml", "manifests/devices.yaml") {
		for document := range strings.SplitSeq(read(t, file), "\n---\n") {
			var d definition
			must(t, yaml.Unmarshal([]byte(document), &d))
			for _, v := range d.Spec.Versions {
				kinds = append(kinds, kind{d.Spec.Names.Kind, d.Spec.Group + "/" + v.Name, v.Schema.OpenAPIV3Schema})
			}
		}
	}
	slices.SortFunc(kinds, func(a, b kind) int { return cmp.Compare(a.name, b.name) })

	var b strings.Builder
	b.WriteString(kindsIntro + "| Kind | API version |\n|---|---|\n")
	for _, k := range kinds {
		b.WriteString(row(fmt.Sprintf("[%s](#%s)", k.name, strings.ToLower(k.name)), codes(k.apiVersion)))
	}
	for _, k := range kinds {
		fmt.Fprintf(&b, "\n## %s\n\n%s\n\n| Field | Type | Description |\n|---|---|---|\n", k.name, k.schema.Description)
		for _, standard := range []string{"apiVersion", "kind", "metadata"} {
			delete(k.schema.Properties, standard)
		}
		fieldTable{&b, types}.children("", k.schema)
	}
	return b.String()
}

// fieldTable writes one row for each field of a schema, at any depth.
type fieldTable struct {
	out   *strings.Builder
	types map[string]common.OpenAPIDefinition
}

func (f fieldTable) children(path string, s spec.Schema) {
	s = f.resolve(s)
	switch {
	case s.Items != nil && s.Items.Schema != nil:
		f.children(path+"[]", *s.Items.Schema)
	case s.AdditionalProperties != nil && s.AdditionalProperties.Schema != nil:
		f.children(path+".*", *s.AdditionalProperties.Schema)
	}
	for _, name := range slices.Sorted(maps.Keys(s.Properties)) {
		field, at := s.Properties[name], strings.TrimPrefix(path+"."+name, ".")
		typ := f.typeOf(field)
		if slices.Contains(s.Required, name) {
			typ += ", required"
		}
		f.out.WriteString(row(codes(at), typ, describe(field)))
		f.children(at, field)
	}
}

// resolve follows a reference to one of atoll's types. Kubernetes' own types stay references.
func (f fieldTable) resolve(s spec.Schema) spec.Schema {
	if d, ok := f.types[s.Ref.String()]; ok {
		return d.Schema
	}
	return s
}

func (f fieldTable) typeOf(s spec.Schema) string {
	s = f.resolve(s)
	switch ref := s.Ref.String(); {
	case ref != "":
		return ref[strings.LastIndex(ref, ".")+1:]
	case s.Items != nil && s.Items.Schema != nil:
		return "list of " + f.typeOf(*s.Items.Schema)
	case s.AdditionalProperties != nil && s.AdditionalProperties.Schema != nil:
		return "map of " + f.typeOf(*s.AdditionalProperties.Schema)
	case s.Format == "date-time":
		return "Time"
	case s.Extensions["x-kubernetes-int-or-string"] == true:
		return "integer or string"
	}
	return cmp.Or(strings.Join(s.Type, " or "), "any")
}

func describe(s spec.Schema) string {
	text := strings.ReplaceAll(s.Description, "<", "&lt;")
	if len(s.Enum) > 0 {
		var values []string
		for _, v := range s.Enum {
			values = append(values, fmt.Sprint(v))
		}
		text += " One of " + codes(values...) + "."
	}
	// The OpenAPI generator records a Go zero value as a default.
	if d := fmt.Sprint(s.Default); !slices.Contains([]string{"<nil>", "", "0", "false", "map[]"}, d) {
		text += " Default: " + codes(d) + "."
	}
	return text
}
