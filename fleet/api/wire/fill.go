package wire

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"
)

// VariablesAnnotation with the value "off" leaves an object as it is: for scripts and dashboards that are full of ${names} of their own.
const VariablesAnnotation = "fleet.atoll.dev/variables"

// Types of variables.
const (
	TypeString = "string"
	TypeInt    = "int"
	TypeBool   = "bool"
)

// Variable declares what a site may, or must, say about itself to an app.
type Variable struct {
	Type     string `json:"type"`
	Default  any    `json:"default,omitempty"`
	Required bool   `json:"required,omitempty"`
	// Secret marks a string whose value in App.Variables is ciphertext. The site finds the value itself in App.Secrets.
	Secret bool `json:"secret,omitempty"`
}

// SecretVariables returns the names of the bundle's secret variables, sorted.
func (b *Bundle) SecretVariables() (names []string) {
	for name, v := range b.Variables {
		if v.Secret {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return names
}

// VariableError is about one variable.
type VariableError struct {
	Name string
	Text string
}

func (e *VariableError) Error() string { return "variable " + e.Name + ": " + e.Text }

// Resolve returns the value of every declared variable: what was given, else the default. Values are string, int64 or bool.
// All problems are returned at once, each a *VariableError: missing, of the wrong type, or given but not declared.
func Resolve(declared map[string]Variable, given map[string]any) (map[string]any, error) {
	values := map[string]any{}
	var problems []error
	for _, name := range slices.Sorted(maps.Keys(declared)) {
		v := declared[name]
		raw, ok := given[name]
		if !ok {
			raw = v.Default
		}
		if raw == nil {
			if v.Required {
				problems = append(problems, &VariableError{name, "has no value"})
			} else {
				values[name] = zero(v.Type)
			}
			continue
		}
		value, err := Typed(v.Type, raw)
		if err != nil {
			problems = append(problems, &VariableError{name, err.Error()})
			continue
		}
		values[name] = value
	}
	for _, name := range slices.Sorted(maps.Keys(given)) {
		if _, ok := declared[name]; !ok {
			problems = append(problems, &VariableError{name, "is not declared by the app"})
		}
	}
	if len(problems) > 0 {
		return nil, errors.Join(problems...)
	}
	return values, nil
}

func zero(kind string) any {
	switch kind {
	case TypeInt:
		return int64(0)
	case TypeBool:
		return false
	}
	return ""
}

// Typed returns raw, as YAML or JSON gave it, as a string, int64 or bool; it converts nothing, because "no" is not false and 0123 not 123.
func Typed(kind string, raw any) (any, error) {
	switch kind {
	case TypeString:
		if s, ok := raw.(string); ok {
			return s, nil
		}
	case TypeBool:
		if b, ok := raw.(bool); ok {
			return b, nil
		}
	case TypeInt:
		switch n := raw.(type) {
		case int:
			return int64(n), nil
		case int64:
			return n, nil
		case uint64:
			if n <= math.MaxInt64 {
				return int64(n), nil
			}
		case float64:
			if n == math.Trunc(n) && math.Abs(n) < 1<<53 {
				return int64(n), nil
			}
		case json.Number:
			if i, err := n.Int64(); err == nil {
				return i, nil
			}
		}
	default:
		return nil, fmt.Errorf("there is no type %q: string, int and bool exist", kind)
	}
	return nil, fmt.Errorf("%v is not of type %s", describe(raw), kind)
}

func describe(raw any) string {
	if s, ok := raw.(string); ok {
		return strconv.Quote(s)
	}
	return fmt.Sprint(raw)
}

// Untouched tells whether an object asks to be left as it is.
func Untouched(tree any) bool {
	object, _ := tree.(map[string]any)
	metadata, _ := object["metadata"].(map[string]any)
	annotations, _ := metadata["annotations"].(map[string]any)
	return annotations[VariablesAnnotation] == "off"
}

// FillError says where in an object a name could not be filled in.
type FillError struct {
	Path []string // keys, and indexes of lists as decimal numbers
	Name string   // what stood between the braces
	Text string
}

func (e *FillError) Error() string {
	return strings.Join(e.Path, ".") + ": ${" + e.Name + "} " + e.Text
}

// Fill puts values, as Resolve returns them, into decoded JSON, which it changes: a string that is exactly ${name} becomes the typed value,
// inside a longer string its text stands, and $${ is a literal ${. Keys stay as they are. Objects that are Untouched are the caller's to skip.
// All problems are returned at once, joined, each a *FillError.
func Fill(tree any, values map[string]any) (any, error) {
	f := filler{values: values}
	tree = f.walk(tree)
	return tree, errors.Join(f.problems...)
}

type filler struct {
	values   map[string]any
	path     []string
	problems []error
}

func (f *filler) walk(node any) any {
	switch n := node.(type) {
	case map[string]any:
		for _, key := range slices.Sorted(maps.Keys(n)) {
			f.path = append(f.path, key)
			n[key] = f.walk(n[key])
			f.path = f.path[:len(f.path)-1]
		}
	case []any:
		for i := range n {
			f.path = append(f.path, strconv.Itoa(i))
			n[i] = f.walk(n[i])
			f.path = f.path[:len(f.path)-1]
		}
	case string:
		return f.fill(n)
	}
	return node
}

func (f *filler) fill(s string) any {
	if !strings.Contains(s, "${") {
		return s
	}
	var out strings.Builder
	for rest := s; ; {
		start := strings.Index(rest, "${")
		if start < 0 {
			out.WriteString(rest)
			return out.String()
		}
		if start > 0 && rest[start-1] == '$' {
			out.WriteString(rest[:start-1] + "${")
			rest = rest[start+2:]
			continue
		}
		out.WriteString(rest[:start])
		name, after, closed := strings.Cut(rest[start+2:], "}")
		value, known := f.values[name]
		switch {
		case !closed:
			f.problem(name, "is not closed")
			return s
		case !known && ValidVariable(name):
			f.problem(name, "is no variable of the app")
		case !known:
			f.problem(name, "is no name of a variable")
		}
		if start == 0 && after == "" && rest == s && known {
			return value
		}
		fmt.Fprint(&out, value)
		rest = after
	}
}

func (f *filler) problem(name, text string) {
	if len(name) > 40 {
		name = name[:40] + "..."
	}
	f.problems = append(f.problems, &FillError{slices.Clone(f.path), name, text})
}

// ValidVariable tells whether a variable may be called so: a letter, then letters, digits and underscores, at most 63.
func ValidVariable(name string) bool {
	for i, r := range name {
		letter := r >= 'a' && r <= 'z' || r >= 'A' && r <= 'Z'
		if !letter && (i == 0 || r != '_' && (r < '0' || r > '9')) {
			return false
		}
	}
	return name != "" && len(name) <= 63
}
