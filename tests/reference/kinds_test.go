package reference_test

import (
	"cmp"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
	"testing"

	"k8s.io/kube-openapi/pkg/common"
	"k8s.io/kube-openapi/pkg/validation/spec"
	"sigs.k8s.io/yaml"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/hub/sites/siteapi"
)

const kindsIntro = `# Kinds

<!-- Generated from the CRDs in manifests/ and the types in fleet/api by scripts/reference. Do not edit. -->

The hub serves the kinds of the group ` + "`fleet.atoll.dev`" + `. Each site serves ClusterVersion, SiteSettings, Device and DeviceModel. None of them is
namespaced. ` + "`kubectl explain KIND`" + ` prints the same descriptions. The files of a fleet repository have
[their own reference](repository.md).

Fields are nested as in YAML. A type that occurs again links to the kind that describes it. A LabelSelector is Kubernetes' own, with
` + "`matchLabels` and `matchExpressions`" + `.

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
	for _, file := range append(glob(t, "manifests/hub/*.yaml"), "manifests/cluster-version.yaml", "manifests/site-settings.yaml", "manifests/devices.yaml", "manifests/volume-migration.yaml") {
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
	described, fields := map[string]place{}, map[string]string{}
	// Rollout goes first, because HostUpdate borrows its types and the links should lead to their origin.
	rollout := slices.IndexFunc(kinds, func(k kind) bool { return k.name == "Rollout" })
	for _, k := range slices.Concat(kinds[rollout:], kinds[:rollout]) {
		for _, standard := range []string{"apiVersion", "kind", "metadata"} {
			delete(k.schema.Properties, standard)
		}
		var list strings.Builder
		fieldList{&list, types, k.name, described}.children("", k.schema)
		fields[k.name] = list.String()
	}
	for _, k := range kinds {
		fmt.Fprintf(&b, "\n## %s\n\n%s\n\n%s", k.name, k.schema.Description, fields[k.name])
	}
	return b.String()
}

// fieldList writes one list item for each field of a schema, at any depth. It describes the fields of each type once.
type fieldList struct {
	out       *strings.Builder
	types     map[string]common.OpenAPIDefinition
	kind      string
	described map[string]place // by the type's text, because a CRD does not name its types
}

type place struct{ kind, path string }

// element returns the schema of a list's items or a map's values, and otherwise s itself.
func (f fieldList) element(s spec.Schema) spec.Schema {
	switch s = f.resolve(s); {
	case s.Items != nil && s.Items.Schema != nil:
		return f.element(*s.Items.Schema)
	case s.AdditionalProperties != nil && s.AdditionalProperties.Schema != nil:
		return f.element(*s.AdditionalProperties.Schema)
	}
	return s
}

func (f fieldList) children(path string, s spec.Schema) {
	for _, name := range slices.Sorted(maps.Keys(s.Properties)) {
		field, at := s.Properties[name], strings.TrimPrefix(path+"."+name, ".")
		typ := f.typeOf(field)
		if slices.Contains(s.Required, name) {
			typ += ", required"
		}
		text, element := describe(name, field), f.element(field)
		fields := f.textOf(element)
		first, repeated := f.described[fields]
		if repeated {
			text += fmt.Sprintf(" Fields as in [%s](#%s) %s.", first.kind, strings.ToLower(first.kind), codes(first.path))
		}
		item := strings.Join(strings.Fields(fmt.Sprintf("- `%s` (%s): %s", name, typ, text)), " ")
		fmt.Fprintln(f.out, strings.Repeat("  ", strings.Count(at, "."))+strings.TrimSuffix(item, ":"))
		if repeated || isLabelSelector(element) {
			continue
		}
		if f.described != nil && strings.Count(fields, "\n") > 1 { // a link is no shorter than a single field
			f.described[fields] = place{f.kind, at}
		}
		f.children(at, element)
	}
}

// textOf renders all fields of s, without links.
func (f fieldList) textOf(s spec.Schema) string {
	var b strings.Builder
	fieldList{out: &b, types: f.types}.children("", s)
	return b.String()
}

func isLabelSelector(s spec.Schema) bool {
	return slices.Equal(slices.Sorted(maps.Keys(s.Properties)), []string{"matchExpressions", "matchLabels"})
}

// resolve follows a reference to one of atoll's types. Kubernetes' own types stay references.
func (f fieldList) resolve(s spec.Schema) spec.Schema {
	if d, ok := f.types[s.Ref.String()]; ok {
		return d.Schema
	}
	return s
}

func (f fieldList) typeOf(s spec.Schema) string {
	s = f.resolve(s)
	switch ref := s.Ref.String(); {
	case ref != "":
		return ref[strings.LastIndex(ref, ".")+1:]
	case s.Items != nil && s.Items.Schema != nil:
		return "list of " + f.typeOf(*s.Items.Schema)
	case s.AdditionalProperties != nil && s.AdditionalProperties.Schema != nil:
		return "map of " + f.typeOf(*s.AdditionalProperties.Schema)
	case isLabelSelector(s):
		return "LabelSelector"
	case s.Format == "date-time":
		return "Time"
	case s.Extensions["x-kubernetes-int-or-string"] == true:
		return "integer or string"
	}
	return cmp.Or(strings.Join(s.Type, " or "), "any")
}

var leadingVerb = regexp.MustCompile(
	`^(is|bounds|chooses|counts|defaults|gives|includes|keeps|lets|limits|lists|names|says|selects|stops|tells) \w`)

func describe(name string, s spec.Schema) string {
	text := strings.ReplaceAll(s.Description, "<", "&lt;")
	// A Go comment begins with the field's name, which the list has just given.
	if subject, rest, _ := strings.Cut(text, " "); strings.EqualFold(subject, name) && leadingVerb.MatchString(rest) {
		rest = strings.TrimPrefix(rest, "is ")
		text = strings.ToUpper(rest[:1]) + rest[1:]
	}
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
