package helmchart

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"text/template"
)

// maxRepeat bounds what one call in a template can make.
const maxRepeat = 1 << 20

// boundedFuncs replace the functions of Helm whose results have no size limit or no fixed order.
func boundedFuncs() template.FuncMap {
	return template.FuncMap{
		"repeat": func(n int, s string) (string, error) {
			if n < 0 || n > maxRepeat || n*len(s) > maxRepeat {
				return "", fmt.Errorf("repeat makes more than %d characters", maxRepeat)
			}
			return strings.Repeat(s, n), nil
		},
		"until": func(n int) ([]int, error) { return steps(0, n, 1) },
		"untilStep": func(from, to, step int) ([]int, error) {
			return steps(from, to, step)
		},
		"indent": func(n int, s string) (string, error) { return indent(n, s) },
		"nindent": func(n int, s string) (string, error) {
			out, err := indent(n, s)
			return "\n" + out, err
		},
		// Helm's own return the order of a Go map, which changes from run to run.
		"keys": func(all ...Values) []string {
			var out []string
			for _, m := range all {
				out = append(out, slices.Sorted(maps.Keys(m))...)
			}
			return out
		},
		"values": func(m Values) []any {
			var out []any
			for _, k := range slices.Sorted(maps.Keys(m)) {
				out = append(out, m[k])
			}
			return out
		},
	}
}

func steps(from, to, step int) ([]int, error) {
	var out []int
	switch {
	case step == 0 || from == to || (to > from) != (step > 0):
		return out, nil
	case (to-from)/step > maxRepeat:
		return nil, fmt.Errorf("a list of more than %d numbers", maxRepeat)
	}
	for i := from; (step > 0 && i < to) || (step < 0 && i > to); i += step {
		out = append(out, i)
	}
	return out, nil
}

func indent(n int, s string) (string, error) {
	if n < 0 || (strings.Count(s, "\n")+1)*n > 16*maxRepeat {
		return "", fmt.Errorf("an indent of %d", n)
	}
	pad := strings.Repeat(" ", n)
	return pad + strings.ReplaceAll(s, "\n", "\n"+pad), nil
}
