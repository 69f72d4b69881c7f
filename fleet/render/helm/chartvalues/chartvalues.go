// Package chartvalues finds out which site variables a Helm chart computes with.
//
// Most charts copy a value into their output. The hub then renders the chart once, with ${name} in place of the value,
// and sites fill that in. A template that tests, converts or encodes a value must see the value itself. The test is a
// trial: render with the value and with ${name}, fill in the latter, and compare.
package chartvalues

import (
	"encoding/json"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/render/helm/helmchart"
	"github.com/atollhq/atoll/fleet/render/manifest"
)

var reference = regexp.MustCompile(`\$?\$\{\w+\}`)

// Named returns those of some variables that a layer of values uses.
func Named(layer json.RawMessage, variables []string) (names []string) {
	for _, text := range reference.FindAllString(string(layer), -1) {
		if name := nameIn(text); slices.Contains(variables, name) {
			names = append(names, name)
		}
	}
	return names
}

// nameIn returns no valid name for an escaped reference, or for text around one.
func nameIn(text string) string {
	name, isReference := strings.CutPrefix(text, "${")
	if !isReference {
		return ""
	}
	return strings.TrimSuffix(name, "}")
}

// Fill puts some variables into a layer of values. Unlike wire.Fill, it leaves other names and escapes as they are.
func Fill(layer json.RawMessage, values manifest.Values) json.RawMessage {
	var tree any
	if len(values) == 0 || wire.Unmarshal(layer, &tree) != nil {
		return layer
	}
	filled, _ := json.Marshal(fill(tree, values)) // it was decoded from JSON
	return filled
}

func fill(node any, values manifest.Values) any {
	switch x := node.(type) {
	case wire.Manifest:
		for key := range x {
			x[key] = fill(x[key], values)
		}
	case []any:
		for i := range x {
			x[i] = fill(x[i], values)
		}
	case string:
		if value, alone := values[nameIn(x)]; alone {
			return value
		}
		return reference.ReplaceAllStringFunc(x, func(text string) string {
			if value, known := values[nameIn(text)]; known {
				return fmt.Sprint(value)
			}
			return text
		})
	}
	return node
}

// Trial renders one chart with some of its variables filled in.
type Trial struct {
	// Render checks the values against the chart's schema only if check is set.
	Render func(values manifest.Values, check bool) (*helmchart.Preview, error)
	// AtSite is set if sites render the chart although its output is the same for all, as with encrypted values.
	AtSite bool
	// RollsPods is set if sites restart pods when their configuration changes. A chart's checksum of that
	// configuration then need not follow the values.
	RollsPods bool
}

// Needed returns the names of the values that the chart must see.
func (t Trial) Needed(values manifest.Values) []string {
	names := slices.Sorted(maps.Keys(values))
	want, err := t.Render(values, false)
	if err != nil || len(want.Problems) > 0 {
		simpler := maps.Clone(values)
		for name, value := range values {
			if text, isText := value.(string); isText {
				simpler[name] = harmless.Replace(text)
			}
		}
		if !maps.Equal(simpler, values) {
			return t.Needed(simpler)
		}
	}
	if err != nil { // the chart may ask for a form that only the real value has
		return names
	}
	suffices := func(given manifest.Values) bool {
		got, err := t.Render(given, true)
		return err == nil && t.agree(got, want, values)
	}
	if suffices(nil) {
		return nil
	}
	needed := maps.Clone(values)
	for _, name := range names {
		delete(needed, name)
		if len(needed) == 0 || !suffices(needed) {
			needed[name] = values[name]
		}
	}
	return slices.Sorted(maps.Keys(needed))
}

func (t Trial) agree(got, want *helmchart.Preview, values manifest.Values) bool {
	c := comparison{values: values, exactTypes: t.AtSite || got.Generates || got.Varies, anyChecksum: t.RollsPods}
	return len(got.Problems) == len(want.Problems) && slices.EqualFunc(got.Documents, want.Documents, func(a, b helmchart.Document) bool {
		var x, y any
		return wire.Unmarshal(a.JSON, &x) == nil && wire.Unmarshal(b.JSON, &y) == nil && c.same(x, y, false)
	})
}

type comparison struct {
	values manifest.Values
	// exactTypes is set if the hub cannot turn a number into text afterwards, because sites render the chart.
	exactTypes  bool
	anyChecksum bool
}

var checksum = regexp.MustCompile(`^([0-9a-f]{40}|[0-9a-f]{64})$`)

// same reports whether got, once it is filled in, is what the chart gives for the values.
func (c comparison) same(got, want any, inAnnotations bool) bool {
	switch x := got.(type) {
	case wire.Manifest:
		y, isMap := want.(wire.Manifest)
		for key := range x {
			if _, there := y[key]; !there || !c.same(x[key], y[key], inAnnotations || key == "annotations") {
				return false
			}
		}
		return isMap && len(x) == len(y)
	case []any:
		y, isList := want.([]any)
		return isList && slices.EqualFunc(x, y, func(a, b any) bool { return c.same(a, b, inAnnotations) })
	}
	text, _ := got.(string)
	wantedText, wantsText := want.(string)
	if c.anyChecksum && inAnnotations && checksum.MatchString(text) && checksum.MatchString(wantedText) {
		return true
	}
	value, alone := c.values[nameIn(text)]
	_, isText := value.(string)
	switch {
	case alone && isText && !wantsText: // YAML has read unquoted text as a number, a boolean or null
		return true
	case alone && !isText && wantsText && c.exactTypes && wantedText != text:
		return false
	}
	return fmt.Sprint(fill(got, c.values)) == fmt.Sprint(fill(want, c.values))
}
