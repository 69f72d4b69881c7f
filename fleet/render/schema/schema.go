// Package schema knows the kinds of Kubernetes, of several versions, and says what is wrong with an object before any API server sees it.
//
// The kinds come from the OpenAPI description that each release of Kubernetes publishes, cut down to types, keys and what must be there, and
// carried in the binary. Custom kinds come from their CustomResourceDefinitions. Checks are of structure, so that they hold for versions that this program does not
// carry; all problems of an object are found at once, each with the path of its key. What keys and values mean is for package dryrun.
package schema

import (
	"embed"
	"encoding/json"
	"fmt"
	"io/fs"
	"maps"
	"slices"
	"strings"
)

//go:generate go run ./gen

// files are made by gen: one for each version of Kubernetes, JSON, a line for each kind and type.
//
//go:embed kinds-*.json
var files embed.FS

// Schema is what is used of JSON Schema as Kubernetes writes it.
type Schema struct {
	Ref        string             `json:"$ref,omitempty"`
	Type       string             `json:"type,omitempty"`
	Format     string             `json:"format,omitempty"`
	Properties map[string]*Schema `json:"properties,omitempty"`
	Required   []string           `json:"required,omitempty"`
	Items      *Schema            `json:"items,omitempty"`
	Additional *SchemaOrBool      `json:"additionalProperties,omitempty"`
	Enum       []any              `json:"enum,omitempty"`
	Pattern    string             `json:"pattern,omitempty"`
	Minimum    *float64           `json:"minimum,omitempty"`
	Maximum    *float64           `json:"maximum,omitempty"`
	MinLength  *int               `json:"minLength,omitempty"`
	MaxLength  *int               `json:"maxLength,omitempty"`
	MinItems   *int               `json:"minItems,omitempty"`
	MaxItems   *int               `json:"maxItems,omitempty"`
	Default    any                `json:"default,omitempty"`
	Nullable   bool               `json:"nullable,omitempty"`
	Keys       []string           `json:"x-kubernetes-list-map-keys,omitempty"` // what tells the items of a list apart
	IntOrText  bool               `json:"x-kubernetes-int-or-string,omitempty"`
	Open       bool               `json:"x-kubernetes-preserve-unknown-fields,omitempty"`
	Embedded   bool               `json:"x-kubernetes-embedded-resource,omitempty"`
	Rules      []json.RawMessage  `json:"x-kubernetes-validations,omitempty"` // of a custom kind, in CEL
}

// SchemaOrBool is how JSON Schema writes additionalProperties.
type SchemaOrBool struct {
	Allowed bool
	Schema  *Schema
}

// UnmarshalJSON reads either.
func (s *SchemaOrBool) UnmarshalJSON(data []byte) error {
	if err := json.Unmarshal(data, &s.Allowed); err == nil {
		return nil
	}
	s.Allowed = true
	return json.Unmarshal(data, &s.Schema)
}

// MarshalJSON writes either.
func (s SchemaOrBool) MarshalJSON() ([]byte, error) {
	if s.Schema == nil {
		return json.Marshal(s.Allowed)
	}
	return json.Marshal(s.Schema)
}

// Kind is one kind of object.
type Kind struct {
	Schema     *Schema `json:"schema"`
	Namespaced bool    `json:"namespaced,omitempty"`
}

// Kinds are all kinds that a site knows. Take one from Version, add custom kinds to it with Add.
type Kinds struct {
	Version string             `json:"version"` // of Kubernetes
	Kinds   map[string]*Kind   `json:"kinds"`   // by "apps/v1/Deployment" or "v1/Service"
	Types   map[string]*Schema `json:"types"`   // what $ref names
}

// Versions lists the versions of Kubernetes that are known, the oldest first, as "1.36".
func Versions() []string {
	names, err := fs.Glob(files, "kinds-*.json")
	if err != nil || len(names) == 0 {
		return nil
	}
	var all []string
	for _, n := range names {
		all = append(all, strings.TrimSuffix(strings.TrimPrefix(n, "kinds-"), ".json"))
	}
	slices.SortFunc(all, func(a, b string) int { return minor(a) - minor(b) })
	return all
}

func minor(version string) int {
	var n int
	_, _ = fmt.Sscanf(version, "1.%d", &n) // zero when it is none
	return n
}

// Version returns the kinds of a version such as "1.36"; "" means the newest. An older version than any known gives the oldest known.
func Version(version string) (*Kinds, error) {
	all := Versions()
	if len(all) == 0 {
		return nil, fmt.Errorf("read the kinds of Kubernetes: none are carried")
	}
	name := all[len(all)-1]
	for _, v := range slices.Backward(all) {
		if version != "" && minor(v) >= minor(version) {
			name = v
		}
	}
	raw, err := fs.ReadFile(files, "kinds-"+name+".json")
	if err != nil {
		return nil, fmt.Errorf("read the kinds of Kubernetes: %w", err)
	}
	var k Kinds
	if err := json.Unmarshal(raw, &k); err != nil {
		return nil, fmt.Errorf("read the kinds of Kubernetes: %w", err)
	}
	return &k, nil
}

// With returns a copy to which custom kinds can be added without changing k.
func (k *Kinds) With() *Kinds {
	return &Kinds{Version: k.Version, Kinds: maps.Clone(k.Kinds), Types: k.Types}
}

// Lookup returns a kind, or nil.
func (k *Kinds) Lookup(apiVersion, kind string) *Kind { return k.Kinds[apiVersion+"/"+kind] }

// Names lists kinds of an apiVersion, or all apiVersions of a kind, for hints.
func (k *Kinds) Names(apiVersion, kind string) []string {
	var out []string
	for name := range k.Kinds {
		i := strings.LastIndexByte(name, '/')
		if name[:i] == apiVersion {
			out = append(out, name[i+1:])
		}
		if kind != "" && name[i+1:] == kind {
			out = append(out, name[:i])
		}
	}
	slices.Sort(out)
	return out
}

// Add adds the kinds of a CustomResourceDefinition, decoded from its manifest.
func (k *Kinds) Add(crd map[string]any) error {
	raw, err := json.Marshal(crd)
	if err != nil {
		return fmt.Errorf("read the definition: %w", err)
	}
	var d struct {
		Spec struct {
			Group    string
			Scope    string
			Names    struct{ Kind string }
			Versions []struct {
				Name   string
				Served bool
				Schema struct{ OpenAPIV3Schema *Schema }
			}
		}
	}
	if err := json.Unmarshal(raw, &d); err != nil {
		return fmt.Errorf("read the definition: %w", err)
	}
	for _, v := range d.Spec.Versions {
		s := v.Schema.OpenAPIV3Schema
		if s == nil {
			return fmt.Errorf("version %s has no schema", v.Name)
		}
		copied := *s
		if copied.Properties = maps.Clone(s.Properties); copied.Properties == nil {
			copied.Properties = map[string]*Schema{}
		}
		for _, name := range []string{"apiVersion", "kind"} {
			copied.Properties[name] = &Schema{Type: "string"}
		}
		copied.Properties["metadata"] = &Schema{Ref: objectMeta}
		k.Kinds[d.Spec.Group+"/"+v.Name+"/"+d.Spec.Names.Kind] = &Kind{Schema: &copied, Namespaced: d.Spec.Scope == "Namespaced"}
	}
	return nil
}

// Types with rules of their own.
const (
	objectMeta = "meta.v1.ObjectMeta"
	quantity   = "resource.Quantity"
)
