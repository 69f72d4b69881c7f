package render

import (
	"strconv"
	"strings"

	"github.com/atollhq/atoll/fleet/render/schema"
)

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
