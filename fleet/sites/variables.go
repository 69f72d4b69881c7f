package sites

import (
	"encoding/json"
	"errors"
	"maps"
	"slices"
	"strings"

	"github.com/atollhq/atoll/fleet/api/wire"
)

// variables are the values of a site's apps, by app and name. A push reads and writes them for every site and app, and
// the apps of a site mostly have the same few. So this file handles each distinct set of a site once, and relies on the
// column being what json.Marshal writes.
type variables map[string]map[string]any

// unfit stands among the variables where an app would, and holds what wire.App.Unfit says, by app. It is the first key, and no app is called so.
const unfit = ""

// valueSets encodes sets of values, each distinct one once.
type valueSets []valueSet

type valueSet struct {
	values map[string]any
	text   string
}

func (sets *valueSets) encode(values map[string]any) (string, error) {
	for _, known := range *sets {
		if maps.EqualFunc(known.values, values, sameScalar) {
			return known.text, nil
		}
	}
	text, err := json.Marshal(values)
	if err != nil {
		return "", err
	}
	*sets = append(*sets, valueSet{values, string(text)})
	return string(text), nil
}

func sameScalar(a, b any) bool {
	switch a.(type) {
	case string, bool, int64, json.Number:
		return a == b
	}
	return false // it may not be comparable
}

// encode returns what json.Marshal would.
func (v variables) encode() (string, error) {
	var sets valueSets
	var out strings.Builder
	out.WriteByte('{')
	for i, app := range slices.Sorted(maps.Keys(v)) {
		name, err := json.Marshal(app)
		values, valuesErr := sets.encode(v[app])
		if err = errors.Join(err, valuesErr); err != nil {
			return "", err
		}
		if i == 0 {
			out.Grow(len(v) * (len(name) + len(values) + 2))
		} else {
			out.WriteByte(',')
		}
		out.Write(name)
		out.WriteByte(':')
		out.WriteString(values)
	}
	out.WriteByte('}')
	return strings.Clone(out.String()), nil // it stays in memory, and the builder has spare room
}

// decodeVariables is the reverse of encode. Apps with equal values share one map.
func decodeVariables(text string) (variables, error) {
	all, distinct := make(variables, strings.Count(text, `":{`)), map[string]map[string]any{}
	for rest := text; rest != "" && rest != "{}" && rest != "}"; {
		var app, encoded string
		if app, encoded, rest = nextValues(rest[1:]); encoded == "" { // skips the brace or the comma
			return nil, errors.New("the variables are not an object of objects")
		}
		if distinct[encoded] == nil {
			var values map[string]any
			if err := wire.Unmarshal([]byte(encoded), &values); err != nil {
				return nil, err
			}
			distinct[encoded] = values
		}
		all[app] = distinct[encoded]
	}
	return all, nil
}

// nextValues splits `"app":{...}` off the start of a text. The names of apps need no escapes, and values are scalars.
func nextValues(text string) (app, encoded, rest string) {
	name, _, found := strings.Cut(text, `":{`)
	if !found || !strings.HasPrefix(name, `"`) {
		return "", "", ""
	}
	start, inString := len(name)+len(`":`), false
	for i := start; i < len(text); i++ {
		switch c := text[i]; {
		case c == '\\':
			i++
		case c == '"':
			inString = !inString
		case c == '}' && !inString:
			return name[1:], text[start : i+1], text[i+1:]
		}
	}
	return "", "", ""
}

// ValuesMatcher returns a function that reports whether an app of the site was assigned exactly these values.
func (s *Seat) ValuesMatcher() func(app string, values map[string]any) bool {
	assigned := make(map[string]string, strings.Count(s.Own, `":{`))
	for rest := s.Own; rest != ""; {
		var app, encoded string
		if app, encoded, rest = nextValues(rest[1:]); encoded != "" {
			assigned[app] = encoded
		}
	}
	var sets valueSets
	return func(app string, values map[string]any) bool {
		if len(values) == 0 {
			return assigned[app] == ""
		}
		text, err := sets.encode(values)
		return err == nil && text == assigned[app]
	}
}
