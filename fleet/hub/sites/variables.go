package sites

import (
	"cmp"
	"encoding/json"
	"errors"
	"maps"
	"reflect"
	"strconv"
	"strings"
	"unicode/utf8"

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
		if reflect.ValueOf(known.values).UnsafePointer() == reflect.ValueOf(values).UnsafePointer() { // the usual case
			return known.text, nil
		}
	}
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

// encodeVariables returns what json.Marshal would for the variables of apps, which are in the order of their names.
func encodeVariables(apps []wire.App) (string, error) {
	var sets valueSets
	var stack [2 << 10]byte
	out, reasons := append(stack[:0], '{'), map[string]string(nil)
	add := func(app, values string) {
		if len(out) > 1 {
			out = append(out, ',')
		}
		out = append(append(append(append(out, '"'), app...), `":`...), values...) // the names of apps need no escapes
	}
	for _, app := range apps {
		if app.Unfit != "" {
			if reasons == nil {
				reasons = map[string]string{}
			}
			reasons[app.Name] = app.Unfit
		}
	}
	if reasons != nil {
		text, _ := json.Marshal(reasons) // strings always encode
		add(unfit, string(text))
	}
	for _, app := range apps {
		if len(app.Variables) == 0 {
			continue
		}
		values, err := sets.encode(app.Variables)
		if err != nil {
			return "", err
		}
		add(app.Name, values)
	}
	return string(append(out, '}')), nil
}

var errNoVariables = errors.New("the variables are not an object of objects")

// valuesReader looks up apps in a site's variables. It needs no index, because callers ask in the order of names.
type valuesReader struct {
	text    string
	at      int    // in text, of the brace or comma before the next app
	last    string // the app that was asked for
	decoded valueSets
	err     error
}

// encoded returns an app's values as JSON, or "".
func (r *valuesReader) encoded(app string) string {
	if app <= r.last {
		r.at = 0
	}
	for r.last = app; len(r.text)-r.at > len("{}"); {
		name, encoded, rest := nextValues(r.text[r.at+1:])
		if encoded == "" {
			r.err = errNoVariables
		}
		if encoded == "" || name > app {
			break
		}
		if r.at = len(r.text) - len(rest); name == app {
			return encoded
		}
	}
	return ""
}

// values returns an app's values, or nil. Apps with equal values share one map.
func (r *valuesReader) values(app string) map[string]any {
	text := r.encoded(app)
	if text == "" {
		return nil
	}
	values, err := r.decoded.decode(text)
	r.err = cmp.Or(r.err, err)
	return values
}

func (sets *valueSets) decode(text string) (map[string]any, error) {
	for _, known := range *sets {
		if known.text == text {
			return known.values, nil
		}
	}
	values := decodePlain(text)
	if values == nil {
		if err := wire.Unmarshal([]byte(text), &values); err != nil {
			return nil, err
		}
	}
	*sets = append(*sets, valueSet{values, text})
	return values, nil
}

// decodePlain decodes the usual set of values without a json.Decoder and its garbage: strings without escapes, integers
// and booleans. It returns nil for any other text.
func decodePlain(text string) map[string]any {
	special := func(r rune) bool { return r < ' ' || r == '\\' || r == utf8.RuneError }
	if !strings.HasPrefix(text, "{") || strings.ContainsFunc(text, special) {
		return nil
	}
	values := map[string]any{}
	for rest := text; ; {
		name, after, ok := cutString(rest[1:]) // skips the brace or the comma
		if !ok || !strings.HasPrefix(after, ":") {
			return nil
		}
		values[name], rest, ok = cutScalar(after[1:])
		if ok && rest == "}" {
			return values
		}
		if !ok || !strings.HasPrefix(rest, ",") {
			return nil
		}
	}
}

func cutString(text string) (value, rest string, ok bool) {
	if !strings.HasPrefix(text, `"`) {
		return "", "", false
	}
	return strings.Cut(text[1:], `"`)
}

func cutScalar(text string) (value any, rest string, ok bool) {
	if value, rest, ok := cutString(text); ok {
		return value, rest, true
	}
	word := text[:max(0, strings.IndexAny(text, ",}"))]
	if rest = text[len(word):]; word == "true" || word == "false" {
		return word == "true", rest, true
	}
	n, err := strconv.ParseInt(word, 10, 64)
	return json.Number(word), rest, err == nil && strconv.FormatInt(n, 10) == word
}

// decodeVariables is the reverse of encodeVariables. Apps with equal values share one map.
func decodeVariables(text string) (all variables, err error) {
	all = make(variables, strings.Count(text, `":{`))
	var sets valueSets
	for rest := text; rest != "" && rest != "{}" && rest != "}"; {
		var app, encoded string
		if app, encoded, rest = nextValues(rest[1:]); encoded == "" { // skips the brace or the comma
			return nil, errNoVariables
		}
		if all[app], err = sets.decode(encoded); err != nil {
			return nil, err
		}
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
	assigned := valuesReader{text: s.Own}
	var sets valueSets
	return func(app string, values map[string]any) bool {
		if len(values) == 0 {
			return assigned.encoded(app) == ""
		}
		text, err := sets.encode(values)
		return err == nil && text == assigned.encoded(app)
	}
}
