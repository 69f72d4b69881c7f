// Package graph copies Go values exactly between two processes of the same binary. The encoding is never stored.
//
// JSON and gob would lose what the renderer depends on: unexported fields, cycles, the difference between nil and
// empty, and above all sharing. The sites of a large fleet share most of their maps, slices and strings, and would
// take many times the memory otherwise.
package graph

import (
	"encoding/json"
	"fmt"
	"reflect"
)

// Types are the types that are copied when an interface holds them, by name.
type Types map[string]reflect.Type

// TypesOf returns the types of the samples, and those of decoded JSON and YAML.
func TypesOf(samples ...any) Types {
	types := Types{}
	for _, sample := range append([]any{"", false, 0, int64(0), uint64(0), 0.0, json.Number(""), []any{}, map[string]any{}}, samples...) {
		t := reflect.TypeOf(sample)
		types[t.String()] = t
	}
	return types
}

// Has reports whether values of a type are copied.
func (types Types) Has(t reflect.Type) bool { return types[t.String()] == t }

// Codec encodes and decodes values.
type Codec struct {
	Types Types
	// Export replaces a function, or an interface's value of another type, by a value of one of Types. Export returns
	// nil if there is no replacement.
	Export func(value any) any
	// Import turns a replacement into a value of type t.
	Import func(replacement any, t reflect.Type) any
}

// A pointer, map, slice, string, interface or function begins with a tag.
const (
	tagZero     = iota
	tagNew      // the content follows
	tagReplaced // the result of Export follows
	tagSeen     // plus the index of an earlier tagNew
)

// field returns a field of an addressable struct, settable even if unexported.
func field(v reflect.Value, i int) reflect.Value {
	f := v.Field(i)
	if f.CanSet() {
		return f
	}
	return reflect.NewAt(f.Type(), f.Addr().UnsafePointer()).Elem()
}

// catch turns a panic into an error, because package reflect has no other way to report a mismatch.
func catch(err *error) {
	if reason := recover(); reason != nil {
		*err = fmt.Errorf("copy a value between processes: %v", reason)
	}
}
