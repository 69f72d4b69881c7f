// Package manifest reads Kubernetes objects that are decoded JSON and may still contain variables. The renderer and the
// push checks share it. It never changes an object.
package manifest

import (
	"encoding/json"
	"slices"
	"strings"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/internal/quantity"
	"github.com/atollhq/atoll/pkg/kube/dryrun"
)

// Values are those of an app's variables, by name: strings, numbers and booleans.
type Values = map[string]any

// Text returns the string at a path, or "".
func Text(node any, path ...string) string { s, _ := dryrun.At(node, path).(string); return s }

// HasHoles reports whether a string in the tree contains "${", and so may name a variable.
func HasHoles(v any) bool {
	switch x := v.(type) {
	case wire.Manifest:
		for _, c := range x {
			if HasHoles(c) {
				return true
			}
		}
	case []any:
		return slices.ContainsFunc(x, HasHoles)
	case string:
		return strings.Contains(x, "${")
	}
	return false
}

// Copy returns a deep copy of a tree.
func Copy(v any) any {
	switch x := v.(type) {
	case wire.Manifest:
		m := make(wire.Manifest, len(x))
		for k, c := range x {
			m[k] = Copy(c)
		}
		return m
	case []any:
		l := make([]any, len(x))
		for i, c := range x {
			l[i] = Copy(c)
		}
		return l
	}
	return v
}

// ValuesIn resolves a bundle's variables as a site does, and passes over values that the bundle does not take.
func ValuesIn(b *wire.Bundle, given Values) Values {
	values := Values{}
	for name, v := range b.Variables {
		if typed, err := wire.Typed(v.Type, given[name]); err == nil {
			values[name] = typed
		} else if resolved, err := wire.Resolve(map[string]wire.Variable{name: v}, nil); err == nil {
			values[name] = resolved[name]
		}
	}
	return values
}

// Fill returns the object with its variables filled in, or as it is where that fails.
func Fill(data wire.Manifest, values Values) wire.Manifest {
	if wire.Untouched(data) || !HasHoles(data) {
		return data
	}
	tree, err := wire.Fill(Copy(data), values)
	if filled, ok := tree.(wire.Manifest); ok && err == nil {
		return filled
	}
	return data
}

// Convert reads part of an object into one of Kubernetes' types, and reports whether it fits.
func Convert(from, into any) bool {
	data, err := json.Marshal(from)
	return err == nil && quantity.Unmarshal(data, into) == nil
}
