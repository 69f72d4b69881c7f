package render

import (
	"slices"
	"strconv"
	"strings"

	"github.com/atollhq/atoll/fleet/render/schema"
)

func hasHoles(v any) bool {
	switch x := v.(type) {
	case map[string]any:
		for _, c := range x {
			if hasHoles(c) {
				return true
			}
		}
	case []any:
		return slices.ContainsFunc(x, hasHoles)
	case string:
		return strings.Contains(x, "${")
	}
	return false
}

// holesOf lists the keys of strings that name one of some variables.
func holesOf(v any, at []string, names map[string]bool) []string {
	var out []string
	switch x := v.(type) {
	case map[string]any:
		for key, c := range x {
			out = append(out, holesOf(c, append(at, key), names)...)
		}
	case []any:
		for i, c := range x {
			out = append(out, holesOf(c, append(at, strconv.Itoa(i)), names)...)
		}
	case string:
		for name, is := range names {
			if is && strings.Contains(x, "${"+name+"}") {
				out = append(out, schema.Problem{Path: at}.Key())
			}
		}
	}
	return out
}

func deepCopy(v any) any {
	switch x := v.(type) {
	case map[string]any:
		m := make(map[string]any, len(x))
		for k, c := range x {
			m[k] = deepCopy(c)
		}
		return m
	case []any:
		l := make([]any, len(x))
		for i, c := range x {
			l[i] = deepCopy(c)
		}
		return l
	}
	return v
}
