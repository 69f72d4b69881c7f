package apidoc

import (
	"cmp"
	"encoding"
	"encoding/json"
	"errors"
	"fmt"
	"path"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/kube-openapi/pkg/validation/spec"
)

// schemas describes Go types as encoding/json writes them. Unlike Kubernetes' generator it marks nil slices, maps and
// pointers as nullable, without which a strict client would reject real responses.
type schemas struct {
	root     string
	named    map[string]*spec.Schema
	types    map[string]reflect.Type
	comments map[string]map[string]string // by package
	// optional is set for request bodies: a field that the hub always writes may still be left out by a caller.
	optional bool
	err      error
}

// schemaName qualifies a struct's name by its package, as in RunResult. It returns "" for a type that is inlined.
func schemaName(t reflect.Type) string {
	if t.Kind() != reflect.Struct || t.Name() == "" || strings.Contains(t.Name(), "[") {
		return ""
	}
	prefix, name := capitalize(strings.TrimSuffix(path.Base(t.PkgPath()), "api")), capitalize(t.Name())
	if name == prefix {
		return name
	}
	return prefix + name
}

func capitalize(s string) string {
	if s == "" {
		return s
	}
	return strings.ToUpper(s[:1]) + s[1:]
}

func indirect(t reflect.Type) reflect.Type {
	for t.Kind() == reflect.Pointer {
		t = t.Elem()
	}
	return t
}

func (s *schemas) of(t reflect.Type) *spec.Schema {
	t = indirect(t)
	zero := reflect.Zero(t)
	switch reflect.New(t).Interface().(type) {
	case *time.Time, *metav1.Time:
		return spec.DateTimeProperty()
	case *time.Duration:
		return spec.Int64Property().WithDescription("Nanoseconds")
	case *metav1.Duration:
		return spec.StringProperty()
	case json.Marshaler, *any:
		return &spec.Schema{}
	case encoding.TextMarshaler:
		return spec.StringProperty()
	}
	switch kind := t.Kind(); {
	case kind == reflect.String:
		return spec.StringProperty()
	case kind == reflect.Bool:
		return spec.BoolProperty()
	case zero.CanInt(), zero.CanUint():
		return spec.Int64Property()
	case zero.CanFloat():
		return spec.Float64Property()
	case kind == reflect.Slice && t.Elem().Kind() == reflect.Uint8:
		return spec.StrFmtProperty("byte")
	case kind == reflect.Slice, kind == reflect.Array:
		return spec.ArrayProperty(s.of(t.Elem()))
	case kind == reflect.Map:
		return spec.MapProperty(s.of(t.Elem()))
	case kind == reflect.Struct && strings.HasPrefix(t.PkgPath(), "k8s.io/"): // a Job alone has over 100 types
		return spec.MapProperty(nil).WithDescription("A Kubernetes " + t.Name())
	case kind == reflect.Struct:
		return s.ofStruct(t)
	}
	s.err = errors.Join(s.err, fmt.Errorf("the type %s has no JSON schema", t))
	return &spec.Schema{}
}

func (s *schemas) ofStruct(t reflect.Type) *spec.Schema {
	name, object := schemaName(t), new(spec.Schema).Typed("object", "")
	switch known := s.types[name]; {
	case name == "":
		s.addFields(object, t, s.optional)
		return object
	case known == nil:
		s.types[name], s.named[name] = t, object
		s.addFields(object, t, s.optional)
	case known != t:
		s.err = errors.Join(s.err, fmt.Errorf("both %s and %s would be the schema %s: rename one", known, t, name))
	}
	return spec.RefSchema("#/components/schemas/" + name)
}

func (s *schemas) addFields(object *spec.Schema, t reflect.Type, optional bool) {
	var embedded []reflect.Type
	for field := range t.Fields() {
		tag := strings.Split(field.Tag.Get("json"), ",")
		name, options, kind := cmp.Or(tag[0], field.Name), tag[1:], field.Type.Kind()
		if field.Anonymous && tag[0] == "" && indirect(field.Type).Kind() == reflect.Struct {
			embedded = append(embedded, field.Type)
			continue
		}
		if _, shadowed := object.Properties[name]; shadowed || name == "-" || !field.IsExported() {
			continue
		}
		omitted := slices.Contains(options, "omitempty") || slices.Contains(options, "omitzero")
		mayBeNil := kind == reflect.Pointer || kind == reflect.Slice || kind == reflect.Map ||
			field.Type == reflect.TypeFor[metav1.Time]()
		nullable := mayBeNil && !omitted && field.Tag.Get("nullable") != "false"
		property := s.of(field.Type)
		if slices.Contains(options, "string") {
			property = spec.StringProperty()
		}
		object.SetProperty(name, annotate(*property, s.comment(t, field.Name), nullable))
		if !omitted && !optional {
			object.AddRequired(name)
		}
	}
	for _, inner := range embedded { // last, because the outer struct's fields hide theirs
		s.addFields(object, indirect(inner), optional || inner.Kind() == reflect.Pointer)
	}
}

func annotate(property spec.Schema, comment string, nullable bool) spec.Schema {
	if property.Ref.String() != "" && (comment != "" || nullable) { // OpenAPI 3.0 ignores the siblings of $ref
		property = *spec.ComposedSchema(property)
	}
	if property.Description != "" && comment != "" {
		property.Description += ". "
	}
	property.Description += comment
	property.Nullable = nullable
	return property
}

func (s *schemas) comment(t reflect.Type, field string) string {
	dir, ours := strings.CutPrefix(t.PkgPath(), module)
	if ours && s.comments[dir] == nil {
		found, err := fieldComments(filepath.Join(s.root, dir))
		s.comments[dir], s.err = found, errors.Join(s.err, err)
	}
	return s.comments[dir][t.Name()+"."+field]
}
